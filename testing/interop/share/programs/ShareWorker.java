import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.EnumMap;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A share consumer that writes what it sees as a history, until it is killed: NAME BOOTSTRAP FOLDER GROUP TOPIC MODE.
 * It prints the partition of each confirmed acknowledgement. Any exception ends it.
 */
final class ShareWorker {
    private static final ObjectMapper JSON = new ObjectMapper();
    /** Other workers fetch meanwhile, and most kills find records held. */
    private static final long WORK_MS = 100;

    private final String name;
    private final String group;
    private final OutputStream history;
    private final KafkaShareConsumer<String, String> consumer;
    private final long startedUs = nowUs();
    /** A fetch can outlast its poll, so a partition's next records may have been asked for as early as the poll that brought its last. */
    private final Map<TopicPartition, Long> askedUs = new HashMap<>();

    private ShareWorker(String[] arguments) throws IOException {
        name = arguments[0];
        group = arguments[3];
        history = new FileOutputStream(arguments[2] + "/" + name + ".jsonl");
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[1], "group.id", group, "share.acknowledgement.mode", "explicit",
            "share.acquire.mode", arguments[5], "max.poll.records", 20);
        consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments[4]));
    }

    public static void main(String[] arguments) throws Exception {
        ShareWorker worker = new ShareWorker(arguments);
        System.out.println("ready");
        while (true) {
            worker.work();
        }
    }

    private void work() throws IOException, InterruptedException {
        long pollUs = nowUs();
        ConsumerRecords<String, String> records = consumer.poll(Duration.ofSeconds(1));
        for (TopicPartition partition : records.partitions()) {
            var delivered = records.records(partition).stream().map(one -> List.of(one.offset(), one.value(), one.deliveryCount().orElseThrow())).toList();
            note("share_acquired", partition, Map.of("asked_us", askedUs.getOrDefault(partition, startedUs), "records", delivered));
            askedUs.put(partition, pollUs);
        }
        Thread.sleep(WORK_MS);
        for (TopicPartition partition : records.partitions()) {
            acknowledge(partition, records.records(partition));
        }
        for (var result : consumer.commitSync().entrySet()) {
            TopicPartition partition = result.getKey().topicPartition();
            List<Long> offsets = records.records(partition).stream().map(ConsumerRecord::offset).toList();
            note("share_acked", partition, Map.of("offsets", offsets, "outcome", result.getValue().isEmpty() ? "confirmed" : "unknown"));
            if (result.getValue().isEmpty()) {
                System.out.println(partition);
            }
        }
    }

    private void acknowledge(TopicPartition partition, List<ConsumerRecord<String, String>> records) throws IOException {
        Map<AcknowledgeType, List<Long>> offsets = new EnumMap<>(AcknowledgeType.class);
        for (ConsumerRecord<String, String> record : records) {
            AcknowledgeType type = answer(record);
            consumer.acknowledge(record, type);
            offsets.computeIfAbsent(type, unused -> new ArrayList<>()).add(record.offset());
        }
        for (var entry : offsets.entrySet()) {
            note("share_ack", partition, Map.of("type", entry.getKey().name().toLowerCase(Locale.ROOT), "offsets", entry.getValue()));
        }
    }

    /** Every worker comes to the same end for a record, so the test knows which dead letters to expect. */
    private static AcknowledgeType answer(ConsumerRecord<String, String> record) {
        if (record.offset() % 7 == 0 && record.deliveryCount().orElseThrow() == 1) {
            return AcknowledgeType.RELEASE;
        }
        return record.value().endsWith("0") ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT;
    }

    /** One write, so that a kill leaves whole lines. */
    private void note(String op, TopicPartition partition, Map<String, Object> fields) throws IOException {
        Map<String, Object> entry = new HashMap<>(fields);
        entry.putAll(Map.of("at_us", nowUs(), "client", name, "op", op, "group", group, "partition", partition.toString()));
        history.write((JSON.writeValueAsString(entry) + "\n").getBytes(StandardCharsets.UTF_8));
    }

    /** On Linux this is the clock of the other clients. */
    private static long nowUs() {
        return System.nanoTime() / 1000;
    }
}
