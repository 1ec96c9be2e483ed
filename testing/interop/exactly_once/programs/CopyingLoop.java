import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A read-process-write loop with the Java client and its default settings. pipelines.py describes the command line. */
final class CopyingLoop implements AutoCloseable {
    private static final int ABORT_EVERY = 5;
    private static final Duration POLL = Duration.ofMillis(200);
    private static volatile boolean stopping;

    private final String name;
    private final KafkaProducer<String, String> producer;
    private final KafkaConsumer<String, String> consumer;

    private CopyingLoop(String bootstrap, String name) {
        this.name = name;
        producer = new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap, "transactional.id", name), new StringSerializer(), new StringSerializer());
        consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", bootstrap, "group.id", name, "enable.auto.commit", false,
            "auto.offset.reset", "earliest", "isolation.level", "read_committed"), new StringDeserializer(), new StringDeserializer());
    }

    public static void main(String[] arguments) throws IOException {
        Thread copying = new Thread(() -> {
            while (!stopping) {
                try (CopyingLoop loop = new CopyingLoop(arguments[0], arguments[2])) {
                    loop.run(arguments[1]);
                } catch (KafkaException | IllegalStateException e) {
                    System.out.println(e + ", caused by " + e.getCause());
                }
            }
        });
        copying.start();
        System.in.readAllBytes();
        stopping = true;
    }

    private void run(String source) {
        retrying(producer::initTransactions);
        consumer.subscribe(List.of(source));
        int transactions = 0;
        while (!stopping) {
            ConsumerRecords<String, String> batch = consumer.poll(POLL);
            if (!batch.isEmpty() && !copy(batch, ++transactions % ABORT_EVERY != 0)) {
                // After a fatal error the abort throws in turn.
                retrying(producer::abortTransaction);
                batch.partitions().forEach(partition -> consumer.seek(partition, batch.records(partition).get(0).offset()));
            }
        }
    }

    /** Returns whether the transaction has committed. */
    private boolean copy(ConsumerRecords<String, String> batch, boolean commit) {
        producer.beginTransaction();
        try {
            batch.forEach(record -> producer.send(new ProducerRecord<>(name, record.partition(), record.key(), record.value())));
            retrying(() -> producer.sendOffsetsToTransaction(batch.nextOffsets(), consumer.groupMetadata()));
            retrying(commit ? producer::commitTransaction : producer::flush);
            return commit;
        } catch (KafkaException e) {
            e.printStackTrace();
            return false;
        }
    }

    /** After a timeout the outcome is unknown, and only the same call is allowed. */
    private static void retrying(Runnable call) {
        while (true) {
            try {
                call.run();
                return;
            } catch (TimeoutException e) {
                e.printStackTrace();
            }
        }
    }

    @Override
    public void close() {
        producer.close();
        consumer.close();
    }
}
