import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.ApplicationRecoverableException;
import org.apache.kafka.common.errors.InvalidConfigurationException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Copies the topic "words" to "shouts" in upper case, exactly once. */
public final class Shout {
    private static final Duration POLL = Duration.ofMillis(100);
    private static final Duration PAUSE = Duration.ofMillis(500);
    private static volatile boolean stopping;

    private static String transform(String value) {
        return value == null ? null : value.toUpperCase(Locale.ROOT);
    }

    public static void main(String[] given) throws InterruptedException {
        String[] arguments = given.length > 0 ? given : new String[] {System.getenv("FENCEPOST_BROKERS"), System.getenv("FENCEPOST_INSTANCE")};
        if (arguments.length != 2 || arguments[0] == null || arguments[1] == null) {
            System.err.println("usage: Shout [BROKERS INSTANCE]");
            System.exit(1);
        }
        Map<String, Object> producing = withTimeouts(Map.of(
            "bootstrap.servers", arguments[0],
            "transactional.id", "shout-" + arguments[1]));
        Map<String, Object> consuming = withTimeouts(Map.of(
            "bootstrap.servers", arguments[0],
            "group.id", "shout",
            "isolation.level", "read_committed",
            "enable.auto.commit", false,
            "auto.offset.reset", "earliest",
            "session.timeout.ms", 10_000));

        CountDownLatch closed = new CountDownLatch(1);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(closed)));
        try (var producer = new KafkaProducer<>(producing, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(consuming, new StringDeserializer(), new StringDeserializer())) {
            // Fences an earlier process with this name, and ends its transaction.
            retry(producer::initTransactions);
            consumer.subscribe(List.of("words"));
            while (!stopping) {
                ConsumerRecords<String, String> batch = consumer.poll(POLL);
                if (!batch.isEmpty()) {
                    process(batch, consumer, producer);
                }
            }
        } finally {
            closed.countDown();
        }
    }

    /** With the defaults, a client waits half a minute or more for a broker whose machine has fallen silent. */
    private static Map<String, Object> withTimeouts(Map<String, Object> settings) {
        Map<String, Object> all = new HashMap<>(settings);
        all.put("request.timeout.ms", 3_000);
        all.put("socket.connection.setup.timeout.ms", 1_000);
        all.put("socket.connection.setup.timeout.max.ms", 2_000);
        return all;
    }

    /** Runs one transaction. An exception that leaves this method is fatal. */
    private static void process(ConsumerRecords<String, String> batch, Consumer<String, String> consumer, Producer<String, String> producer)
            throws InterruptedException {
        producer.beginTransaction();
        try {
            List<Future<RecordMetadata>> sends = new ArrayList<>();
            for (ConsumerRecord<String, String> record : batch) {
                sends.add(producer.send(new ProducerRecord<>("shouts", record.key(), transform(record.value()))));
            }
            // Without this, the client can send the commit ahead of a record.
            producer.flush();
            // Client 4.4.0 keeps offsets that it was given just as a send failed, and a later transaction waits for them forever.
            for (Future<RecordMetadata> send : sends) {
                send.get();
            }
            // The group's metadata lets the broker refuse offsets of partitions that this consumer has lost.
            retry(() -> producer.sendOffsetsToTransaction(batch.nextOffsets(), consumer.groupMetadata()));
            retry(producer::commitTransaction);
        } catch (ApplicationRecoverableException | InvalidConfigurationException fatal) {
            // The producer is fenced, or lacks a right. It cannot even abort.
            throw fatal;
        } catch (KafkaException | ExecutionException abortable) {
            System.err.println("aborting: " + abortable);
            // Without this, a record of the aborted transaction can leave with the next one, and be committed.
            producer.flush();
            retry(producer::abortTransaction);
            // An abort does not move the consumer back.
            for (TopicPartition partition : batch.partitions()) {
                consumer.seek(partition, batch.records(partition).get(0).offset());
            }
            Thread.sleep(PAUSE.toMillis());
        }
    }

    /** After a timeout the outcome is unknown, and only the same call may follow. */
    private static void retry(Runnable call) {
        while (true) {
            try {
                call.run();
                return;
            } catch (TimeoutException timeout) {
                System.err.println("retrying: " + timeout);
            }
        }
    }

    /** Lets the current transaction end, and the consumer leave its group. */
    private static void stop(CountDownLatch closed) {
        stopping = true;
        try {
            closed.await();
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }
}
