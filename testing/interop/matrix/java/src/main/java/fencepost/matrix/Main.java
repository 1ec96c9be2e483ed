package fencepost.matrix;

import com.google.gson.Gson;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.ProducerFencedException;

/** The adapter process for the Java client: {@code Main java|console BOOTSTRAP}. The driver's remote.py describes the protocol. */
public final class Main {
    private static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");

    /** The arguments of every call. */
    private record Request(String call, int id, String topic, int partitions, String group, String protocol, String codec,
            boolean idempotent, String txn, boolean committed, boolean commits, List<Item> records) {
    }

    private final Client client;
    private final boolean console;
    // An etl is a producer and a member with the same id.
    private final Map<Integer, KafkaProducer<String, String>> producers = new HashMap<>();
    private final Map<Integer, KafkaConsumer<String, String>> members = new HashMap<>();

    private Main(Client client, boolean console) {
        this.client = client;
        this.console = console;
    }

    public static void main(String[] arguments) throws Exception {
        Main adapter = new Main(new Client(arguments[1]), arguments[0].equals("console"));
        String name = adapter.console ? "Java Admin, as AKHQ and kafka-ui call it" : "Java";
        Gson json = new Gson();
        System.out.println(json.toJson(Map.of("name", name, "version", version(), "codecs", CODECS)));
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines()
                .forEach(line -> System.out.println(json.toJson(adapter.respond(json.fromJson(line, Request.class)))));
        System.exit(0);
    }

    private static String version() throws IOException {
        Properties about = new Properties();
        try (InputStream in = Main.class.getResourceAsStream("/kafka/kafka-version.properties")) {
            about.load(in);
        }
        return about.getProperty("version");
    }

    private Map<String, Object> respond(Request request) {
        try {
            return Collections.singletonMap("value", call(request));
        } catch (Exception e) {
            Throwable cause = e instanceof ExecutionException ? e.getCause() : e;
            boolean fenced = cause instanceof ProducerFencedException || cause instanceof InvalidProducerEpochException;
            return Map.of("error", cause + (cause.getCause() == null ? "" : ": " + cause.getCause()), "fenced", fenced);
        }
    }

    private Object call(Request r) throws Exception {
        return switch (r.call) {
            case "read" -> List.copyOf(client.read(r.topic, r.partitions, r.committed).values());
            case "committed" -> client.committed(r.group, r.topic);
            case "admin" -> console ? new Console(client, r.topic).run() : new AdminCalls(client, r.topic).run();
            case "poll" -> poll(members.get(r.id));
            case "assigned" -> members.get(r.id).assignment().stream().map(TopicPartition::partition).toList();
            case "step" -> step(members.get(r.id), producers.get(r.id), r.topic, r.commits);
            default -> {
                callWithoutValue(r);
                yield null;
            }
        };
    }

    private void callWithoutValue(Request r) throws Exception {
        switch (r.call) {
            case "topic" -> client.create(r.partitions, r.topic);
            case "producer" -> producers.put(r.id, r.txn.isEmpty()
                    ? client.producer(Map.of("compression.type", r.codec, "enable.idempotence", r.idempotent))
                    : client.transactional(r.txn));
            case "member" -> members.put(r.id, client.member(r.group, r.topic, r.protocol));
            case "etl" -> {
                members.put(r.id, client.member(r.group, r.topic, "classic"));
                producers.put(r.id, client.transactional(r.txn));
            }
            case "send" -> Client.send(producers.get(r.id), r.topic, r.records);
            case "begin" -> producers.get(r.id).beginTransaction();
            case "commit" -> producers.get(r.id).commitTransaction();
            case "abort" -> producers.get(r.id).abortTransaction();
            case "commitOffsets" -> members.get(r.id).commitSync();
            case "close" -> {
                Optional.ofNullable(producers.remove(r.id)).ifPresent(KafkaProducer::close);
                Optional.ofNullable(members.remove(r.id)).ifPresent(KafkaConsumer::close);
            }
            default -> throw new IllegalArgumentException("no call named " + r.call);
        }
    }

    private static List<Item> poll(KafkaConsumer<String, String> member) {
        List<Item> items = new ArrayList<>();
        member.poll(Client.PAUSE).forEach(record -> items.add(Item.of(record)));
        return items;
    }

    /** Copies the records of one poll in a transaction that includes their offsets, and returns their number. */
    private static int step(KafkaConsumer<String, String> member, KafkaProducer<String, String> producer, String target, boolean commits) {
        var records = member.poll(Client.PAUSE);
        if (records.isEmpty()) {
            return 0;
        }
        producer.beginTransaction();
        records.forEach(record -> producer.send(Item.of(record).to(target)));
        Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
        records.partitions().forEach(partition -> offsets.put(partition, new OffsetAndMetadata(member.position(partition))));
        producer.sendOffsetsToTransaction(offsets, member.groupMetadata());
        if (commits) {
            producer.commitTransaction();
        } else {
            producer.flush();
            producer.abortTransaction();
        }
        return records.count();
    }
}
