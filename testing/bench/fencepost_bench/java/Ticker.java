import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringSerializer;

/** The program of ticker.py with the Java client: {@code Ticker BOOTSTRAP TOPIC PARTITIONS PAUSE_MS KEY=VALUE...}. */
final class Ticker {
    public static void main(String[] arguments) throws InterruptedException {
        String topic = arguments[1];
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[0]));
        for (int at = 4; at < arguments.length; at++) {
            String[] setting = arguments[at].split("=", 2);
            settings.put(setting[0], setting[1]);
        }
        boolean isTransactional = settings.containsKey("transactional.id");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            if (isTransactional) {
                producer.initTransactions();
            }
            for (int number = 0; !System.out.checkError(); number++) {
                if (isTransactional) {
                    producer.beginTransaction();
                }
                try {
                    for (int partition = 0; partition < Integer.parseInt(arguments[2]); partition++) {
                        producer.send(new ProducerRecord<>(topic, partition, null, String.valueOf(number)));
                    }
                    producer.flush();
                    if (isTransactional) {
                        producer.commitTransaction();
                    }
                    System.out.println(number + " " + System.nanoTime());
                } catch (KafkaException error) {
                    error.printStackTrace();
                    // After a fatal error this throws too, which ends the program.
                    producer.abortTransaction();
                }
                Thread.sleep(Long.parseLong(arguments[3]));
            }
        }
    }
}
