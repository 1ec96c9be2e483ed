import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.admin.AbortTransactionSpec;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.ListOffsetsOptions;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.tools.DumpLogSegments;

/**
 * Drives the Java clients for the recorder. Its arguments are HOST:PORT and a directory for Streams.
 *
 * <p>Each line of the input is a command and its words, and gets one line that begins with "ok" or "error". The word "-" stands for null.
 */
public final class Drive {
    private static final Duration POLL = Duration.ofMillis(100);
    /** Ends a wait for something that does not happen. */
    private static final long WAIT_MS = 60_000;

    private final String bootstrap;
    private final String stateDirectory;
    private final Map<String, KafkaProducer<byte[], byte[]>> producers = new HashMap<>();
    private final Map<String, KafkaConsumer<byte[], byte[]>> consumers = new HashMap<>();
    private final List<Future<RecordMetadata>> sent = new ArrayList<>();
    private Admin admin;

    private Drive(String bootstrap, String stateDirectory) {
        this.bootstrap = bootstrap;
        this.stateDirectory = stateDirectory;
    }

    public static void main(String[] arguments) throws Exception {
        var drive = new Drive(arguments[0], arguments[1]);
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String answer;
            try {
                answer = "ok " + drive.run(line.split(" "));
            } catch (Exception failure) {
                answer = "error " + failure;
            }
            System.out.println(answer.replace('\n', ' '));
        }
        System.exit(0);
    }

    private Object run(String[] words) throws Exception {
        switch (words[0]) {
            case "producer", "init", "begin", "send", "flush", "offsets", "commit", "abort" -> produce(words);
            case "consumer", "subscribe", "pattern", "assign", "poll", "joined", "commitsync", "close" -> consume(words);
            case "share" -> share(words[1], words[2], Long.parseLong(words[3]));
            case "streams" -> streams(words[1], words[2], words[3]);
            case "dumplog" -> dumpLog(words[1], Arrays.copyOfRange(words, 2, words.length));
            default -> {
                return administer(words).get();
            }
        }
        return "";
    }

    private void produce(String[] words) throws Exception {
        var producer = producers.get(words[1]);
        switch (words[0]) {
            case "producer" -> producers.put(words[1],
                new KafkaProducer<>(clientSettings(words, Map.of("linger.ms", "50")), new ByteArraySerializer(), new ByteArraySerializer()));
            case "init" -> producer.initTransactions();
            case "begin" -> producer.beginTransaction();
            // NAME TOPIC PARTITION TIMESTAMP KEY VALUE [HEADER=VALUE]...
            case "send" -> {
                Long timestamp = words[4].equals("-") ? null : Long.valueOf(words[4]);
                var record = new ProducerRecord<>(words[2], Integer.valueOf(words[3]), timestamp, bytes(words[5]), bytes(words[6]));
                Arrays.stream(words).skip(7).map(word -> word.split("=", 2)).forEach(header -> record.headers().add(header[0], bytes(header[1])));
                sent.add(producer.send(record));
            }
            // NAME GROUP|consumer:NAME TOPIC PARTITION OFFSET [METADATA]
            case "offsets" -> producer.sendOffsetsToTransaction(offset(words, 3), group(words[2]));
            case "commit" -> flushed(producer).commitTransaction();
            case "abort" -> flushed(producer).abortTransaction();
            default -> flushed(producer);
        }
    }

    private KafkaProducer<byte[], byte[]> flushed(KafkaProducer<byte[], byte[]> producer) throws Exception {
        producer.flush();
        while (!sent.isEmpty()) {
            sent.remove(0).get();
        }
        return producer;
    }

    @SuppressWarnings("removal")
    private ConsumerGroupMetadata group(String word) {
        return word.startsWith("consumer:") ? consumers.get(word.split(":")[1]).groupMetadata() : new ConsumerGroupMetadata(word);
    }

    private void consume(String[] words) {
        var consumer = consumers.get(words[1]);
        switch (words[0]) {
            case "consumer" -> consumers.put(words[1], new KafkaConsumer<>(
                clientSettings(words, Map.of("enable.auto.commit", "false", "auto.offset.reset", "earliest")),
                new ByteArrayDeserializer(), new ByteArrayDeserializer()));
            case "subscribe" -> consumer.subscribe(List.of(words).subList(2, words.length));
            case "pattern" -> consumer.subscribe(new SubscriptionPattern(words[2]));
            case "assign" -> consumer.assign(List.of(partition(words, 2)));
            // NAME COUNT polls until it has COUNT records, but at least once, and for ten seconds at most.
            case "poll" -> {
                var records = new ArrayList<Object>();
                repeat(10_000, () -> {
                    consumer.poll(POLL).forEach(records::add);
                    return records.size() >= Integer.parseInt(words[2]);
                });
            }
            // NAME [PARTITIONS] polls until that many partitions are assigned.
            case "joined" -> repeat(WAIT_MS, () -> {
                consumer.poll(POLL);
                return consumer.assignment().size() >= (words.length > 2 ? Integer.parseInt(words[2]) : 1);
            });
            // NAME [TOPIC PARTITION OFFSET [METADATA]]
            case "commitsync" -> {
                if (words.length == 2) {
                    consumer.commitSync();
                } else {
                    consumer.commitSync(offset(words, 2));
                }
            }
            default -> consumers.remove(words[1]).close();
        }
    }

    /** A member of a share group that polls for a while, and then stays in its group. */
    private void share(String group, String topic, long durationMs) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", group, "client.id", "share");
        var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        repeat(durationMs, () -> {
            consumer.poll(POLL);
            return false;
        });
    }

    /** A stateless topology under the streams rebalance protocol, which keeps running. */
    private void streams(String group, String source, String sink) throws InterruptedException {
        var builder = new StreamsBuilder();
        builder.stream(source).to(sink);
        var settings = new Properties();
        settings.putAll(Map.of("application.id", group, "bootstrap.servers", bootstrap, "group.protocol", "streams", "state.dir", stateDirectory,
            "default.key.serde", Serdes.ByteArraySerde.class, "default.value.serde", Serdes.ByteArraySerde.class));
        var streams = new KafkaStreams(builder.build(), settings);
        streams.start();
        long deadline = System.currentTimeMillis() + WAIT_MS;
        while (streams.state() != KafkaStreams.State.RUNNING) {
            if (System.currentTimeMillis() > deadline) {
                throw new IllegalStateException("Streams is " + streams.state());
            }
            Thread.sleep(POLL.toMillis());
        }
        Thread.sleep(1500);
    }

    private KafkaFuture<?> administer(String[] words) {
        if (admin == null) {
            admin = Admin.create(Map.of("bootstrap.servers", bootstrap, "client.id", "drive-admin"));
        }
        String name = words.length > 1 ? words[1] : null;
        return switch (words[0]) {
            case "topic" -> admin.createTopics(List.of(new NewTopic(name, Integer.parseInt(words[2]), (short) 1).configs(settings(words, 3)))).all();
            case "deletetopic" -> admin.deleteTopics(List.of(name)).all();
            case "morepartitions" -> admin.createPartitions(Map.of(name, NewPartitions.increaseTo(Integer.parseInt(words[2])))).all();
            // TYPE NAME KEY=VALUE..., where an empty value deletes the key
            case "alter" -> admin.incrementalAlterConfigs(Map.of(
                new ConfigResource(ConfigResource.Type.valueOf(name.toUpperCase()), words[2].equals("-") ? "" : words[2]),
                settings(words, 3).entrySet().stream().map(entry -> new AlterConfigOp(new ConfigEntry(entry.getKey(), entry.getValue()),
                    entry.getValue().isEmpty() ? AlterConfigOp.OpType.DELETE : AlterConfigOp.OpType.SET)).toList())).all();
            // NAME LEVEL UPGRADE|SAFE_DOWNGRADE
            case "feature" -> admin.updateFeatures(
                Map.of(name, new FeatureUpdate(Short.parseShort(words[2]), FeatureUpdate.UpgradeType.valueOf(words[3]))), new UpdateFeaturesOptions()).all();
            // USER KEY VALUE
            case "quota" -> admin.alterClientQuotas(List.of(new ClientQuotaAlteration(
                new ClientQuotaEntity(Map.of("user", name)), List.of(new ClientQuotaAlteration.Op(words[2], Double.valueOf(words[3])))))).all();
            case "describeproducers" -> admin.describeProducers(List.of(partition(words, 1))).all();
            case "describetxn" -> admin.describeTransactions(List.of(name)).all();
            case "listtxn" -> admin.listTransactions().all();
            // TOPIC PARTITION PRODUCER-ID EPOCH COORDINATOR-EPOCH
            case "aborttxn" -> admin.abortTransaction(
                new AbortTransactionSpec(partition(words, 1), Long.parseLong(words[3]), Short.parseShort(words[4]), Integer.parseInt(words[5]))).all();
            case "fence" -> admin.fenceProducers(List.of(name)).all();
            case "deleterecords" -> admin.deleteRecords(Map.of(partition(words, 1), RecordsToDelete.beforeOffset(Long.parseLong(words[3])))).all();
            case "listoffsets" -> admin.listOffsets(
                Map.of(partition(words, 1), OffsetSpec.latest()), new ListOffsetsOptions(IsolationLevel.valueOf(words[3].toUpperCase()))).all();
            case "deletegroup" -> admin.deleteConsumerGroups(List.of(name)).all();
            case "deleteoffsets" -> admin.deleteConsumerGroupOffsets(name, Set.of(partition(words, 2))).all();
            case "alteroffsets" -> admin.alterConsumerGroupOffsets(name, offset(words, 2)).all();
            default -> throw new IllegalArgumentException("no command " + words[0]);
        };
    }

    /** Writes only the tool's standard output to the file, and then the exception that ended it, which is what `dump-log` is compared with. */
    private static void dumpLog(String file, String[] arguments) throws Exception {
        PrintStream before = System.out;
        try (var output = new PrintStream(file)) {
            System.setOut(output);
            try {
                DumpLogSegments.main(arguments);
            } catch (Exception failure) {
                output.println(failure.getClass().getSimpleName() + ": " + failure.getMessage());
            }
        } finally {
            System.setOut(before);
        }
    }

    private static void repeat(long limitMs, BooleanSupplier isDone) {
        long deadline = System.currentTimeMillis() + limitMs;
        boolean done = false;
        while (!done && System.currentTimeMillis() < deadline) {
            done = isDone.getAsBoolean();
        }
    }

    private Map<String, Object> clientSettings(String[] words, Map<String, String> defaults) {
        var all = new HashMap<String, Object>(defaults);
        all.put("bootstrap.servers", bootstrap);
        all.put("client.id", words[1]);
        all.putAll(settings(words, 2));
        return all;
    }

    private static Map<String, String> settings(String[] words, int first) {
        var settings = new HashMap<String, String>();
        Arrays.stream(words).skip(first).map(word -> word.split("=", 2)).forEach(pair -> settings.put(pair[0], pair[1]));
        return settings;
    }

    private static TopicPartition partition(String[] words, int first) {
        return new TopicPartition(words[first], Integer.parseInt(words[first + 1]));
    }

    /** Reads TOPIC PARTITION OFFSET [METADATA]. */
    private static Map<TopicPartition, OffsetAndMetadata> offset(String[] words, int first) {
        String metadata = words.length > first + 3 ? words[first + 3] : "";
        return Map.of(partition(words, first), new OffsetAndMetadata(Long.parseLong(words[first + 2]), Optional.empty(), metadata));
    }

    private static byte[] bytes(String word) {
        return word.equals("-") ? null : word.getBytes();
    }
}
