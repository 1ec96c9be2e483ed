import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.Stores;

/**
 * Two instances count the records of the topic `in` with exactly_once_v2, and write their own names to `out`. One of them is stopped and started
 * again and again. Each line of output is the milliseconds from the call of close() until a read_committed consumer has seen the other one's name
 * for every task. The arguments are the bootstrap servers, the state directory and the number of rounds.
 */
final class StreamsHandover {
    private static final String STAYING = "staying";
    private static final String LEAVING = "leaving";
    private static final int FEED_EVERY_MS = 50;
    private static final int HEARTBEAT_INTERVAL_MS = 500;
    /** Longer than the broker's assignment interval, which would otherwise delay the handover. */
    private static final int REST_MS = 2_000;
    private static final Duration PATIENCE = Duration.ofMinutes(2);

    private final String bootstrap;
    private final String state;
    private final KafkaConsumer<String, String> reader;
    /** The instance that has last committed for each key. Each input partition has one key. */
    private final Map<String, String> writers = new HashMap<>();

    private StreamsHandover(String bootstrap, String state) {
        this.bootstrap = bootstrap;
        this.state = state;
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        reader = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    public static void main(String[] arguments) {
        try {
            new StreamsHandover(arguments[0], arguments[1]).run(Integer.parseInt(arguments[2]));
        } catch (RuntimeException error) {
            error.printStackTrace();
            // The clients' threads would keep the process alive.
            System.exit(1);
        }
        System.exit(0);
    }

    private void run(int rounds) {
        List<TopicPartition> outputs = reader.partitionsFor("out").stream().map(it -> new TopicPartition("out", it.partition())).toList();
        reader.assign(outputs);
        int tasks = feed();
        start(STAYING);
        readUntil(() -> tasksOf(STAYING) == tasks);
        // The stops must not keep step with the heartbeats.
        Random phases = new Random(1);
        for (int round = 0; round < rounds; round++) {
            KafkaStreams leaving = start(LEAVING);
            readUntil(() -> tasksOf(LEAVING) == tasks / 2);
            long stopAt = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(REST_MS + phases.nextInt(HEARTBEAT_INTERVAL_MS));
            readUntil(() -> System.nanoTime() >= stopAt);
            long stoppedAt = System.nanoTime();
            leaving.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
            readUntil(() -> tasksOf(STAYING) == tasks);
            System.out.println((System.nanoTime() - stoppedAt) / 1e6);
        }
    }

    /** Keeps writing to every input partition, and returns their number. */
    private int feed() {
        var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", bootstrap), new StringSerializer(), new StringSerializer());
        int partitions = producer.partitionsFor("in").size();
        Runnable feedAll = () -> {
            for (int partition = 0; partition < partitions; partition++) {
                producer.send(new ProducerRecord<>("in", partition, "key-" + partition, ""));
            }
        };
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(feedAll, 0, FEED_EVERY_MS, TimeUnit.MILLISECONDS);
        return partitions;
    }

    private KafkaStreams start(String name) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("in", Consumed.with(Serdes.String(), Serdes.String()))
            .groupByKey()
            .count(Materialized.as(Stores.inMemoryKeyValueStore("counts")))
            .toStream()
            .mapValues(count -> name)
            .to("out", Produced.with(Serdes.String(), Serdes.String()));
        Properties settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", bootstrap, "application.id", "handover", "client.id", name, "state.dir", state + "/" + name,
            "group.protocol", "streams", "processing.guarantee", "exactly_once_v2"));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.start();
        return streams;
    }

    private long tasksOf(String name) {
        return writers.values().stream().filter(name::equals).count();
    }

    private void readUntil(BooleanSupplier condition) {
        long deadline = System.nanoTime() + PATIENCE.toNanos();
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("no progress; the tasks are with " + writers);
            }
            reader.poll(Duration.ofMillis(20)).forEach(record -> writers.put(record.key(), record.value()));
        }
    }
}
