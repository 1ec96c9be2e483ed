import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Copies "words" to "shouts", with the mistake that its argument names. */
public final class Application {
    private static final Set<String> PLAIN_COMMITS = Set.of("commit-before", "commit-after", "auto-commit");
    private final Map<String, Integer> counts = new HashMap<>();
    private final String mistake;
    private final Producer<String, String> producer;
    private final Consumer<String, String> consumer;

    private Application(String mistake) {
        this.mistake = mistake;
        String brokers = System.getenv("FENCEPOST_BROKERS");
        Map<String, Object> producing = Map.of("bootstrap.servers", brokers, "transactional.id", System.getenv("FENCEPOST_INSTANCE"));
        Map<String, Object> consuming = Map.of(
            "bootstrap.servers", brokers,
            "group.id", "application",
            "isolation.level", mistake.equals("read-uncommitted") ? "read_uncommitted" : "read_committed",
            "enable.auto.commit", mistake.equals("auto-commit"),
            "auto.offset.reset", "earliest");
        producer = new KafkaProducer<>(producing, new StringSerializer(), new StringSerializer());
        consumer = new KafkaConsumer<>(consuming, new StringDeserializer(), new StringDeserializer());
    }

    public static void main(String[] arguments) {
        new Application(arguments[0]).run();
    }

    private void run() {
        producer.initTransactions();
        consumer.subscribe(List.of("words"));
        while (true) {
            var batch = consumer.poll(Duration.ofMillis(100));
            if (!batch.isEmpty()) {
                transact(batch);
            }
        }
    }

    private void transact(ConsumerRecords<String, String> batch) {
        if (mistake.equals("commit-before")) {
            consumer.commitSync();
        }
        producer.beginTransaction();
        try {
            for (var record : batch) {
                String value = mistake.equals("memory") ? counts.merge(record.key(), 1, Integer::sum).toString() : record.value();
                producer.send(new ProducerRecord<>("shouts", record.key(), value));
            }
            producer.flush();
            if (!PLAIN_COMMITS.contains(mistake)) {
                producer.sendOffsetsToTransaction(batch.nextOffsets(), consumer.groupMetadata());
            }
            producer.commitTransaction();
        } catch (KafkaException failure) {
            producer.abortTransaction();
            if (!mistake.equals("no-rewind")) {
                batch.partitions().forEach(partition -> consumer.seek(partition, batch.records(partition).get(0).offset()));
            }
            return;
        }
        if (mistake.equals("commit-after")) {
            consumer.commitSync();
        }
    }
}
