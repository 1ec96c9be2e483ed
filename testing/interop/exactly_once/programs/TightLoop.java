import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.errors.InvalidTxnStateException;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Commits one numbered record at a time to two partitions in turn. Arguments: servers, topic, transactional id, count.
 *
 * <p>The client can send EndTxn before the transaction's only record, and a broker must refuse that commit. If the client's own count of sent
 * records proves this, the program prints the record's number and goes on with a new producer. Any other error ends it.
 */
final class TightLoop {
    private TightLoop() {
    }

    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "transactional.id", arguments[2], "client.id", "loop");
        int count = Integer.parseInt(arguments[3]);
        int next = 0;
        while (next < count) {
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
                next = commit(producer, arguments[1], next, count);
            }
        }
    }

    /** Returns the number of the first record that is not committed. */
    private static int commit(KafkaProducer<String, String> producer, String topic, int first, int count) {
        Metric sent = producer.metrics().get(new MetricName("record-send-total", "producer-metrics", "", Map.of("client-id", "loop")));
        producer.initTransactions();
        for (int number = first; number < count; number++) {
            Object sentBefore = sent.metricValue();
            producer.beginTransaction();
            // There is no flush, so the commit itself must wait for the record.
            producer.send(new ProducerRecord<>(topic, number % 2, null, Integer.toString(number)));
            try {
                producer.commitTransaction();
            } catch (InvalidTxnStateException e) {
                if (!sent.metricValue().equals(sentBefore)) {
                    throw e;
                }
                System.out.println(number);
                return number;
            }
        }
        return count;
    }
}
