import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeoutException;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** What a stream processor writes: transactions of many keyed JSON records. Each of its read_committed consumers reads them all. */
final class StreamLoad {
    private static final long PATIENCE_NANOS = Duration.ofSeconds(30).toNanos();
    private static final int TRANSACTIONS_MAX = 1_000_000;
    /** The records are made beforehand. With this many, none occurs twice in a batch. */
    private static final int RECORDS = 50_021;
    private static final byte[][] KEYS = new byte[RECORDS][];
    private static final byte[][] VALUES = new byte[RECORDS][];

    static {
        String[] states = {"created", "paid", "packed", "shipped", "delivered", "returned"};
        String[] cities = {"Lisbon", "Nairobi", "Osaka", "Toronto", "Hamburg", "Santiago", "Melbourne", "Chennai"};
        String form = "{\"order_id\":\"%016x\",\"customer\":\"%s\",\"created_at\":%d,\"status\":\"%s\",\"currency\":\"EUR\",\"total\":%.2f,\"items\":["
            + "{\"sku\":\"SKU-%05d\",\"quantity\":%d,\"price\":%.2f},{\"sku\":\"SKU-%05d\",\"quantity\":%d,\"price\":%.2f}],"
            + "\"address\":{\"city\":\"%s\",\"postal_code\":\"%05d\"}}";
        Random random = new Random(1);
        for (int i = 0; i < RECORDS; i++) {
            String key = "customer-" + random.nextInt(1_000_000);
            KEYS[i] = key.getBytes(StandardCharsets.UTF_8);
            VALUES[i] = String.format(Locale.ROOT, form, random.nextLong(), key, 1_700_000_000_000L + 7L * i, states[random.nextInt(states.length)],
                random.nextDouble(1000), random.nextInt(20_000), random.nextInt(1, 9), random.nextDouble(100), random.nextInt(20_000),
                random.nextInt(1, 9), random.nextDouble(100), cities[random.nextInt(cities.length)], random.nextInt(100_000))
                .getBytes(StandardCharsets.UTF_8);
        }
    }

    private final KafkaProducer<byte[], byte[]> producer;
    private final String topic;
    private final int perTransaction;
    private final List<Follower> followers = new ArrayList<>();
    private final long[] nanos = new long[TRANSACTIONS_MAX];
    private long committed;

    private StreamLoad(KafkaProducer<byte[], byte[]> producer, String topic, int perTransaction) {
        this.producer = producer;
        this.topic = topic;
        this.perTransaction = perTransaction;
    }

    /** Takes a line of {@link JavaLoad} that goes on with {@code RECORDS CODEC CONSUMERS [CA_FILE]}, and answers as that does. */
    static void measure(String[] words) throws Exception {
        Map<String, Object> common = new HashMap<>(Map.of("bootstrap.servers", words[1]));
        if (words.length > 11) {
            common.putAll(Map.of("security.protocol", "SSL", "ssl.truststore.type", "PEM", "ssl.truststore.location", words[11]));
        }
        Map<String, Object> settings = new HashMap<>(common);
        settings.putAll(Map.of("transactional.id", words[2], "batch.size", 65_536, "compression.type", words[9]));
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.initTransactions();
            var partitions = producer.partitionsFor(words[2]).stream().map(one -> new TopicPartition(one.topic(), one.partition())).toList();
            StreamLoad load = new StreamLoad(producer, words[2], Integer.parseInt(words[8]));
            int transactionsMax = Math.min(Integer.parseInt(words[6]), TRANSACTIONS_MAX);
            try {
                while (load.followers.size() < Integer.parseInt(words[10])) {
                    load.followers.add(new Follower(common, partitions));
                }
                load.run(Double.parseDouble(words[4]), transactionsMax);
                System.out.println("warm");
                long began = System.nanoTime();
                int transactions = load.run(Double.parseDouble(words[5]), transactionsMax);
                System.out.println(JavaLoad.figures(transactions, System.nanoTime() - began, load.committed, load.nanos));
            } finally {
                load.followers.forEach(follower -> follower.isStopped = true);
            }
        }
    }

    /** Returns the number of transactions, once every consumer has read exactly their records. */
    private int run(double seconds, int transactionsMax) throws Exception {
        long began = System.nanoTime();
        long now = began;
        int done = 0;
        for (; done < transactionsMax && now - began < seconds * 1e9; done++) {
            producer.beginTransaction();
            for (int i = 0; i < perTransaction; i++) {
                int at = (int) ((committed + i) % RECORDS);
                producer.send(new ProducerRecord<>(topic, KEYS[at], VALUES[at]));
            }
            producer.flush();
            producer.commitTransaction();
            committed += perTransaction;
            nanos[done] = System.nanoTime() - now;
            now += nanos[done];
        }
        for (Follower follower : followers) {
            follower.await(committed);
        }
        return done;
    }

    /** A consumer on a thread of its own, which starts at the end of the partitions. */
    private static final class Follower {
        private final FutureTask<Void> reading;
        private volatile long received;
        private volatile boolean isStopped;

        Follower(Map<String, Object> common, List<TopicPartition> partitions) {
            Map<String, Object> settings = new HashMap<>(common);
            settings.put("isolation.level", "read_committed");
            var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.assign(partitions);
            consumer.endOffsets(partitions).forEach(consumer::seek);
            reading = new FutureTask<>(() -> {
                try {
                    while (!isStopped) {
                        received += consumer.poll(Duration.ofMillis(50)).count();
                    }
                } finally {
                    consumer.close(CloseOptions.timeout(Duration.ofSeconds(1)));
                }
            }, null);
            new Thread(reading).start();
        }

        void await(long records) throws Exception {
            for (long began = System.nanoTime(); received != records; Thread.sleep(1)) {
                if (reading.isDone()) {
                    reading.get();
                }
                if (received > records || System.nanoTime() - began > PATIENCE_NANOS) {
                    throw new TimeoutException("a consumer has read " + received + " of " + records + " records");
                }
            }
        }
    }
}
