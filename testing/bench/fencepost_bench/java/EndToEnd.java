import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * The latency from a transactional producer to a read_committed consumer, at a fixed rate.
 *
 * <p>A record's latency counts from when it was due, not from when it was sent. So a stall also counts against the records that it holds up.
 */
final class EndToEnd {
    private static final long PATIENCE_NANOS = Duration.ofSeconds(30).toNanos();

    private final KafkaProducer<byte[], byte[]> producer;
    private final KafkaConsumer<byte[], byte[]> consumer;
    private final String topic;
    private final int valueBytes;
    private final int perSecond;
    private long offsets;

    private EndToEnd(KafkaProducer<byte[], byte[]> producer, KafkaConsumer<byte[], byte[]> consumer, String topic, int valueBytes, int perSecond) {
        this.producer = producer;
        this.consumer = consumer;
        this.topic = topic;
        this.valueBytes = valueBytes;
        this.perSecond = perSecond;
    }

    /** Takes the words of a line of {@link JavaLoad}, and answers as that does. */
    static void measure(KafkaProducer<byte[], byte[]> producer, String[] words) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", words[1], "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var partitions = producer.partitionsFor(words[2]).stream().map(one -> new TopicPartition(one.topic(), one.partition())).toList();
            consumer.assign(partitions);
            consumer.endOffsets(partitions).forEach(consumer::seek);
            EndToEnd load = new EndToEnd(producer, consumer, words[2], Integer.parseInt(words[3]), Integer.parseInt(words[7]));
            load.run(Double.parseDouble(words[4]));
            System.out.println("warm");
            long began = System.nanoTime();
            long[] nanos = load.run(Double.parseDouble(words[5]));
            System.out.println(JavaLoad.figures(nanos.length, System.nanoTime() - began, load.offsets, nanos));
        }
    }

    /** Returns the latency of each record. Each must arrive exactly once. */
    private long[] run(double seconds) throws Exception {
        long[] nanos = new long[(int) Math.ceil(seconds * perSecond)];
        Arrays.fill(nanos, -1);
        long began = System.nanoTime();
        FutureTask<Void> sending = new FutureTask<>(() -> send(began, nanos.length), null);
        new Thread(sending).start();
        for (int received = 0; received < nanos.length;) {
            var records = consumer.poll(Duration.ofMillis(100));
            long now = System.nanoTime();
            for (var record : records) {
                int number = ByteBuffer.wrap(record.value()).getInt();
                if (nanos[number] >= 0) {
                    throw new IllegalStateException("record " + number + " came twice");
                }
                nanos[number] = now - due(began, number);
                received++;
            }
            if (sending.isDone()) {
                sending.get();
            }
            if (now - due(began, nanos.length) > PATIENCE_NANOS) {
                throw new TimeoutException(received + " of " + nanos.length + " records came");
            }
        }
        sending.get();
        return nanos;
    }

    /** Each transaction takes all records that are due, and writes to the next partition. */
    private void send(long began, int records) {
        int partitions = producer.partitionsFor(topic).size();
        int next = 0;
        for (int transaction = 0; next < records; transaction++) {
            while (due(began, next) - System.nanoTime() > 0) {
                LockSupport.parkNanos(due(began, next) - System.nanoTime());
            }
            producer.beginTransaction();
            for (long now = System.nanoTime(); next < records && due(began, next) - now <= 0; next++) {
                producer.send(new ProducerRecord<>(topic, transaction % partitions, null, ByteBuffer.allocate(valueBytes).putInt(next).array()));
                offsets++;
            }
            producer.flush();
            producer.commitTransaction();
            offsets++;
        }
    }

    private long due(long began, int number) {
        return began + number * 1_000_000_000L / perSecond;
    }
}
