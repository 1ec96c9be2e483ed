import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Steps BOOTSTRAP: reads lines of a transactional id, a topic and steps. A step is init, flush, commit, abort, or a value that begins a transaction.
 * It prints "done" after each line.
 */
final class Steps {
    private Steps() {
    }

    public static void main(String[] arguments) {
        Map<String, Producer<String, String>> producers = new HashMap<>();
        Scanner input = new Scanner(System.in);
        while (input.hasNextLine()) {
            String[] words = input.nextLine().split(" ");
            for (String step : Arrays.copyOfRange(words, 2, words.length)) {
                Producer<String, String> producer = producers.get(words[0]);
                switch (step) {
                    case "init" -> producers.put(words[0], start(arguments[0], words[0]));
                    case "commit" -> producer.commitTransaction();
                    case "abort" -> producer.abortTransaction();
                    case "flush" -> producer.flush();
                    default -> {
                        producer.beginTransaction();
                        producer.send(new ProducerRecord<>(words[1], 0, null, step));
                    }
                }
            }
            System.out.println("done");
        }
    }

    private static Producer<String, String> start(String bootstrap, String id) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", id, "transaction.timeout.ms", 600_000);
        Producer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }
}
