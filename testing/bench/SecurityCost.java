import java.util.Arrays;
import java.util.Properties;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.utils.Utils;

/** The client of security.py. For each input line {@code produce|transact COUNT BOOTSTRAP PROPERTIES TOPIC}, separated by tabs, it prints one figure. */
final class SecurityCost {
    private static final int RECORD_BYTES = 1000;

    private SecurityCost() {
    }

    public static void main(String[] arguments) throws Exception {
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine();) {
            String[] words = lines.nextLine().split("\t");
            boolean transacts = words[0].equals("transact");
            int count = Integer.parseInt(words[1]);
            Properties settings = Utils.loadProps(words[3]);
            settings.put("bootstrap.servers", words[2]);
            if (transacts) {
                settings.put("transactional.id", words[4]);
                settings.put("linger.ms", "0");
            } else {
                settings.put("batch.size", "262144");
            }
            var record = new ProducerRecord<byte[], byte[]>(words[4], new byte[RECORD_BYTES]);
            try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
                System.out.println(transacts ? medianMillis(producer, record, count) : megabytesPerSecond(producer, record, count));
            }
        }
    }

    private static double megabytesPerSecond(KafkaProducer<byte[], byte[]> producer, ProducerRecord<byte[], byte[]> record, int count) throws Exception {
        AtomicReference<Exception> failure = new AtomicReference<>();
        producer.send(record).get();
        long began = System.nanoTime();
        for (int n = 0; n < count; n++) {
            producer.send(record, (metadata, error) -> failure.compareAndSet(null, error));
        }
        producer.flush();
        if (failure.get() != null) {
            throw failure.get();
        }
        return 1e3 * count * RECORD_BYTES / (System.nanoTime() - began);
    }

    private static double medianMillis(KafkaProducer<byte[], byte[]> producer, ProducerRecord<byte[], byte[]> record, int count) {
        producer.initTransactions();
        long[] nanos = new long[count];
        for (int n = 0; n < count; n++) {
            long began = System.nanoTime();
            producer.beginTransaction();
            producer.send(record);
            // Without a flush, the client now and then sends EndTxn before the record, which every broker refuses.
            producer.flush();
            producer.commitTransaction();
            nanos[n] = System.nanoTime() - began;
        }
        Arrays.sort(nanos);
        return nanos[count / 2] / 1e6;
    }
}
