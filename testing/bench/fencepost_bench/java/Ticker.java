import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringSerializer;

/** The program of ticker.py with the Java client: {@code Ticker BOOTSTRAP TOPIC PARTITIONS PAUSE_MS}. */
final class Ticker {
    public static void main(String[] arguments) throws InterruptedException {
        String topic = arguments[1];
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "transactional.id", topic);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            for (int number = 0; !System.out.checkError(); number++) {
                producer.beginTransaction();
                try {
                    for (int partition = 0; partition < Integer.parseInt(arguments[2]); partition++) {
                        producer.send(new ProducerRecord<>(topic, partition, null, String.valueOf(number)));
                    }
                    producer.flush();
                    producer.commitTransaction();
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
