import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The Java client of the table. One process serves all measurements, so that it stays warm.
 *
 * <p>For each input line {@code txn|produce|latency|stream BOOTSTRAP TOPIC VALUE_BYTES WARM_UP_S SECONDS OPERATIONS_MAX RATE}, with tabs between
 * the words, it prints {@code warm} after the warm-up, and then the figures as JSON. Only {@code latency} keeps to the rate.
 * An exception prints a line that starts with {@code failed}. {@link DistantLoad} describes its own lines.
 */
final class JavaLoad {
    private static final int LATENCIES_MAX = 2_000_000;

    private final KafkaProducer<byte[], byte[]> producer;
    private final String topic;
    private final byte[] value;
    private final boolean transacts;
    private final int partitions;
    private final long[] nanos = new long[LATENCIES_MAX];
    private final AtomicReference<Exception> failure = new AtomicReference<>();
    private long offsets;

    private JavaLoad(KafkaProducer<byte[], byte[]> producer, String topic, int valueBytes, boolean transacts) {
        this.producer = producer;
        this.topic = topic;
        this.value = new byte[valueBytes];
        this.transacts = transacts;
        this.partitions = producer.partitionsFor(topic).size();
    }

    public static void main(String[] arguments) {
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine();) {
            try {
                measure(lines.nextLine().split("\t"), lines);
            } catch (Exception e) {
                e.printStackTrace();
                System.out.println("failed: " + e.toString().replace('\n', ' '));
            }
        }
    }

    private static void measure(String[] words, Scanner lines) throws Exception {
        if (words[0].equals("distant")) {
            DistantLoad.measure(words, lines);
            return;
        }
        if (words[0].equals("stream")) {
            StreamLoad.measure(words);
            return;
        }
        boolean transacts = !words[0].equals("produce");
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", words[1]));
        settings.putAll(transacts ? Map.of("transactional.id", words[2], "linger.ms", 0) : Map.of("batch.size", 131_072));
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            if (transacts) {
                producer.initTransactions();
            }
            if (words[0].equals("latency")) {
                EndToEnd.measure(producer, words);
                return;
            }
            JavaLoad load = new JavaLoad(producer, words[2], Integer.parseInt(words[3]), transacts);
            int operationsMax = Math.min(Integer.parseInt(words[6]), LATENCIES_MAX);
            load.run(Double.parseDouble(words[4]), operationsMax);
            System.out.println("warm");
            long began = System.nanoTime();
            int operations = load.run(Double.parseDouble(words[5]), operationsMax);
            System.out.println(figures(operations, System.nanoTime() - began, load.offsets, transacts ? load.nanos : null));
        }
    }

    /** Returns the number of operations, all of which have been acknowledged. */
    private int run(double seconds, int operationsMax) throws Exception {
        long began = System.nanoTime();
        long now = began;
        int done = 0;
        for (; done < operationsMax && now - began < seconds * 1e9; done++) {
            if (transacts) {
                producer.beginTransaction();
                // Taking the partitions in turn gives every cluster the same mix of local and remote leaders.
                producer.send(new ProducerRecord<>(topic, done % partitions, null, value));
                // Without a flush, the client now and then sends EndTxn before the record, which every broker refuses.
                producer.flush();
                producer.commitTransaction();
            } else {
                producer.send(new ProducerRecord<>(topic, value), (metadata, error) -> failure.compareAndSet(null, error));
            }
            nanos[done] = System.nanoTime() - now;
            now += nanos[done];
        }
        producer.flush();
        if (failure.get() != null) {
            throw failure.get();
        }
        offsets += transacts ? 2L * done : done;
        return done;
    }

    /** {@code nanos} has the latency of each operation, or is null. */
    static String figures(int operations, long elapsedNanos, long offsets, long[] nanos) {
        String figures = "{\"operations\": " + operations + ", \"seconds\": " + elapsedNanos / 1e9 + ", \"offsets\": " + offsets;
        if (nanos != null) {
            Arrays.sort(nanos, 0, operations);
            figures += ", \"p50_us\": " + nanos[operations / 2] / 1e3 + ", \"p99_us\": " + nanos[operations - 1 - operations / 100] / 1e3;
            figures += ", \"p999_us\": " + nanos[operations - 1 - operations / 1000] / 1e3;
        }
        return figures + "}";
    }
}
