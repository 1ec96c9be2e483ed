import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Scanner;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The Java clients of the rows with a delay.
 *
 * <p>The words are {@code distant BOOTSTRAP CLIENT...}. A client is {@code commit|visible|write|read TOPIC PARTITION VALUE_BYTES [TRANSACTIONAL_ID]}.
 * The load prints {@code warm} once all clients work, and measures between the next two input lines. So the caller can time it to other work.
 */
final class DistantLoad {
    private static final Duration PATIENCE = Duration.ofSeconds(30);
    /** In this time, either broker completes the previous transaction. */
    private static final Duration PAUSE = Duration.ofMillis(100);

    private final String bootstrap;
    private final Semaphore working = new Semaphore(0);
    private final AtomicReference<Exception> failure = new AtomicReference<>();
    private final AtomicLong offsets = new AtomicLong();
    private final AtomicLong bulkBytes = new AtomicLong();
    private final Queue<Long> wholeNanos = new ConcurrentLinkedQueue<>();
    private final Queue<Long> commitNanos = new ConcurrentLinkedQueue<>();
    private volatile boolean measures;
    private volatile boolean stops;

    private DistantLoad(String bootstrap) {
        this.bootstrap = bootstrap;
    }

    static void measure(String[] words, Scanner lines) throws Exception {
        DistantLoad load = new DistantLoad(words[1]);
        List<Thread> clients = new ArrayList<>();
        for (String client : List.of(words).subList(2, words.length)) {
            clients.add(new Thread(() -> load.run(client.split(" "))));
        }
        clients.forEach(Thread::start);
        load.working.acquire(clients.size());
        System.out.println("warm");

        lines.nextLine();
        long began = System.nanoTime();
        load.bulkBytes.set(0);
        load.measures = true;
        lines.nextLine();
        long bytes = load.bulkBytes.get();
        double seconds = (System.nanoTime() - began) / 1e9;
        load.stops = true;

        for (Thread client : clients) {
            client.join();
        }
        if (load.failure.get() != null) {
            throw load.failure.get();
        }
        System.out.println("{\"seconds\": " + seconds + ", \"bytes\": " + bytes + ", \"offsets\": " + load.offsets
            + ", \"whole_ns\": " + load.wholeNanos + ", \"commit_ns\": " + load.commitNanos + "}");
    }

    private void run(String[] words) {
        try {
            var place = new TopicPartition(words[1], Integer.parseInt(words[2]));
            var record = new ProducerRecord<byte[], byte[]>(place.topic(), place.partition(), null, new byte[Integer.parseInt(words[3])]);
            switch (words[0]) {
                case "commit", "visible" -> transact(record, words[4], words[0].equals("visible"));
                case "write" -> write(record);
                case "read" -> read(place);
                default -> throw new IllegalArgumentException(words[0]);
            }
        } catch (Exception e) {
            failure.compareAndSet(null, e);
            working.release();
        }
    }

    private void transact(ProducerRecord<byte[], byte[]> record, String id, boolean awaitsConsumer) {
        try (var producer = producer(Map.of("transactional.id", id));
             var consumer = awaitsConsumer ? consumer(new TopicPartition(record.topic(), record.partition())) : null) {
            producer.initTransactions();
            for (long count = 0; !stops; count++) {
                if (awaitsConsumer && !consumer.poll(PAUSE).isEmpty()) {
                    throw new IllegalStateException("the consumer got a record between two transactions");
                }
                long began = System.nanoTime();
                producer.beginTransaction();
                producer.send(record);
                producer.flush();
                long flushed = System.nanoTime();
                producer.commitTransaction();
                long committed = System.nanoTime();
                // A poll also returns when it has only passed a marker.
                while (awaitsConsumer && consumer.poll(PATIENCE).isEmpty()) {
                    if (System.nanoTime() - committed > PATIENCE.toNanos()) {
                        throw new IllegalStateException("the consumer did not get the record");
                    }
                }
                if (measures) {
                    wholeNanos.add(System.nanoTime() - began);
                    commitNanos.add(committed - flushed);
                }
                offsets.addAndGet(2);
                if (count == 0) {
                    working.release();
                }
            }
        }
    }

    private void write(ProducerRecord<byte[], byte[]> record) throws Exception {
        try (var producer = producer(Map.of("batch.size", 900_000, "buffer.memory", 9_000_000))) {
            producer.send(record).get();
            offsets.incrementAndGet();
            working.release();
            while (!stops) {
                producer.send(record, (metadata, error) -> {
                    failure.compareAndSet(null, error);
                    offsets.incrementAndGet();
                    bulkBytes.addAndGet(record.value().length);
                });
            }
        }
    }

    /** Reads the partition again and again. */
    private void read(TopicPartition place) {
        try (var consumer = consumer(place)) {
            // The consumer turns back early, because its Fetch at the very end would wait for new records.
            long end = consumer.position(place) * 9 / 10;
            working.release();
            for (long next = end; !stops;) {
                if (next >= end) {
                    next = 0;
                    consumer.seek(place, next);
                }
                for (var record : consumer.poll(PATIENCE)) {
                    if (record.offset() != next) {
                        throw new IllegalStateException("the consumer got offset " + record.offset() + " in place of " + next);
                    }
                    next++;
                    bulkBytes.addAndGet(record.value().length);
                }
            }
        }
    }

    private KafkaProducer<byte[], byte[]> producer(Map<String, Object> more) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "linger.ms", 0, "send.buffer.bytes", -1));
        settings.putAll(more);
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    /** The consumer stands at the end of the partition. */
    private KafkaConsumer<byte[], byte[]> consumer(TopicPartition place) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "isolation.level", "read_committed", "receive.buffer.bytes", -1);
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(List.of(place));
        consumer.position(place);
        return consumer;
    }
}
