import java.io.IOException;
import java.util.function.Supplier;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with one of the Kafka classes of Testcontainers, and prints the broker's address. It ends with its input. */
public final class Start {
    private Start() {}

    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws IOException {
        var image = DockerImageName.parse(arguments[0]);
        var asConfluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        switch (arguments[1]) {
            case "apache" -> {
                var container = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"));
                serve(container, container::getBootstrapServers);
            }
            case "confluent" -> {
                var container = new ConfluentKafkaContainer(asConfluent);
                serve(container, container::getBootstrapServers);
            }
            default -> {
                var container = new org.testcontainers.containers.KafkaContainer(asConfluent);
                serve(arguments[1].equals("kraft") ? container.withKraft() : container, container::getBootstrapServers);
            }
        }
    }

    private static void serve(GenericContainer<?> container, Supplier<String> address) throws IOException {
        try (container) {
            container.start();
            System.out.println(address.get());
            System.in.readAllBytes();
        }
    }
}
