import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** The usual probe for the gap between high watermark and last stable offset: LsoGap BOOTSTRAP TOPIC. */
final class LsoGap {
    private LsoGap() {
    }

    public static void main(String[] arguments) {
        System.out.println(lsoGap(arguments[0], arguments[1]).values());
    }

    static Map<TopicPartition, Long> lsoGap(String bootstrap, String topic) {
        Properties base = new Properties();
        base.put("bootstrap.servers", bootstrap);
        base.put("key.deserializer", ByteArrayDeserializer.class.getName());
        base.put("value.deserializer", ByteArrayDeserializer.class.getName());
        Properties committed = (Properties) base.clone();
        committed.put("isolation.level", "read_committed");

        try (var hw = new KafkaConsumer<byte[], byte[]>(base);
             var lso = new KafkaConsumer<byte[], byte[]>(committed)) {
            List<TopicPartition> parts = hw.partitionsFor(topic).stream()
                .map(pi -> new TopicPartition(topic, pi.partition())).toList();
            Map<TopicPartition, Long> high = hw.endOffsets(parts);
            Map<TopicPartition, Long> stable = lso.endOffsets(parts);
            Map<TopicPartition, Long> gap = new TreeMap<>(Comparator.comparingInt(TopicPartition::partition));
            for (TopicPartition tp : parts) gap.put(tp, high.get(tp) - stable.get(tp));
            return gap;
        }
    }
}
