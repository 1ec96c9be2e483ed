import java.io.IOException;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The Java twin of careless.py. */
final class Careless {
    private Careless() {
    }

    public static void main(String[] arguments) throws IOException {
        String name = arguments[2];
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[1], "transactional.id", name, "linger.ms", 1000);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            try {
                for (String step : List.of(arguments).subList(3, arguments.length)) {
                    take(producer, name, step);
                }
                producer.flush();
                producer.commitTransaction();
                System.out.println("= committed");
            } catch (KafkaException error) {
                producer.abortTransaction();
                System.out.println("= failed: " + error);
            }
        }
    }

    private static void take(KafkaProducer<byte[], byte[]> producer, String topic, String step) throws IOException {
        switch (step) {
            case "flush" -> producer.flush();
            case "wait" -> {
                System.out.println("= waiting");
                System.in.read();
            }
            default -> {
                String[] numbers = step.split(":");
                producer.send(new ProducerRecord<>(topic, Integer.parseInt(numbers[0]), null, new byte[Integer.parseInt(numbers[1])]));
            }
        }
    }
}
