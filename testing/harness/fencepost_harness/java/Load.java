import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** An idempotent producer that writes numbered records at a fixed rate, and a consumer that follows it. load.py judges the history. */
final class Load {
    private static final int FINISH_MAX_S = 120;
    private static final int TRANSACTION_RECORDS = 7;
    private static final int ABORT_EVERY = 3;

    /** The rate is in records per second. The settings are for both clients. */
    record Plan(int partitions, int rate, int size, Map<String, Object> settings) {
    }

    /** One record. Its number is its place in the history. Times are nanoseconds of the monotonic clock. */
    static final class Sent {
        public final long at = System.nanoTime();
        public volatile long acknowledged;
        public volatile long offset = -1;
        public volatile boolean aborted;
        public volatile String error;
    }

    private final String topic;
    private final Plan plan;
    private final List<Sent> sent = new ArrayList<>();
    private final AtomicLongArray lastSeen;
    private final FutureTask<Object> producing = new FutureTask<>(this::produce, null);
    private final FutureTask<List<long[]>> following = new FutureTask<>(() -> consume(producing::isDone));
    private volatile boolean stopping;
    private volatile int count;

    Load(String topic, Plan plan) {
        this.topic = topic;
        this.plan = plan;
        lastSeen = new AtomicLongArray(plan.partitions);
        new Thread(producing).start();
        new Thread(following).start();
    }

    /** The number of records sent, and the last number that the consumer saw in the slowest partition. Throws if a client has failed. */
    long[] progress() throws Exception {
        for (FutureTask<?> task : List.of(producing, following)) {
            if (task.isDone()) {
                task.get();
            }
        }
        return new long[] {count, IntStream.range(0, plan.partitions).mapToLong(lastSeen::get).min().orElseThrow()};
    }

    /** Stops writing, and reads the topic once more with a new consumer. */
    Map<String, Object> finish() throws Exception {
        stopping = true;
        producing.get(FINISH_MAX_S, TimeUnit.SECONDS);
        return Map.of("sent", sent, "followed", following.get(FINISH_MAX_S, TimeUnit.SECONDS), "reread", consume(() -> true));
    }

    private void produce() {
        try (var producer = new KafkaProducer<>(plan.settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            boolean transactional = plan.settings.containsKey("transactional.id");
            if (transactional) {
                producer.initTransactions();
            }
            producer.partitionsFor(topic);
            for (int round = 1; !stopping; round++) {
                if (transactional) {
                    transact(producer, round % ABORT_EVERY != 0);
                } else {
                    send(producer);
                }
            }
            producer.flush();
        }
    }

    private void transact(KafkaProducer<byte[], byte[]> producer, boolean commit) {
        int first = sent.size();
        producer.beginTransaction();
        try {
            for (int n = 0; n < TRANSACTION_RECORDS; n++) {
                send(producer);
            }
            producer.flush();
            if (commit) {
                producer.commitTransaction();
                return;
            }
        } catch (KafkaException e) {
            // The abort throws in turn if the error is fatal or the outcome unknown.
            sent.get(first).error = e.toString();
        }
        producer.abortTransaction();
        sent.subList(first, sent.size()).forEach(record -> record.aborted = true);
    }

    private void send(KafkaProducer<byte[], byte[]> producer) {
        int number = count++;
        if (number > 0) {
            LockSupport.parkNanos(sent.get(0).at + TimeUnit.SECONDS.toNanos(number) / plan.rate - System.nanoTime());
        }
        Sent record = new Sent();
        sent.add(record);
        byte[] value = ByteBuffer.allocate(plan.size).putInt(number).array();
        producer.send(new ProducerRecord<>(topic, number % plan.partitions, null, value), (metadata, error) -> {
            record.acknowledged = System.nanoTime();
            record.offset = metadata.offset();
            record.error = error == null ? null : error.toString();
        });
        if (plan.settings.containsKey("transactional.id")) {
            // Commits block, so this producer falls behind its schedule. It must not catch up at full speed.
            LockSupport.parkNanos(TimeUnit.SECONDS.toNanos(1) / plan.rate);
        }
    }

    /** Reads committed records up to the high watermarks that hold once writing is done. Returns number, partition, offset and time of each. */
    private List<long[]> consume(BooleanSupplier written) {
        List<TopicPartition> partitions = IntStream.range(0, plan.partitions).mapToObj(index -> new TopicPartition(topic, index)).toList();
        List<long[]> seen = new ArrayList<>();
        var consumer = consumer("read_committed");
        consumer.assign(partitions);
        partitions.forEach(partition -> consumer.seek(partition, 0));
        Map<TopicPartition, Long> ends = null;
        while (ends == null || ends.entrySet().stream().anyMatch(end -> consumer.position(end.getKey()) < end.getValue())) {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                int number = ByteBuffer.wrap(record.value()).getInt();
                seen.add(new long[] {number, record.partition(), record.offset(), System.nanoTime()});
                lastSeen.set(record.partition(), number);
            }
            if (ends == null && written.getAsBoolean()) {
                try (var uncommitted = consumer("read_uncommitted")) {
                    ends = uncommitted.endOffsets(partitions);
                }
            }
        }
        // Closing waits for the fetch in flight.
        new Thread(consumer::close).start();
        return seen;
    }

    private KafkaConsumer<byte[], byte[]> consumer(String isolation) {
        Map<String, Object> settings = new HashMap<>(plan.settings);
        // Without a reset policy, truncation below the consumer's position is an error.
        settings.putAll(Map.of("isolation.level", isolation, "auto.offset.reset", "none", "allow.auto.create.topics", false));
        return new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }
}
