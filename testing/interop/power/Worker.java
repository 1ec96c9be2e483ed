import java.io.FileOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * worker.py with the Java client, which speaks transaction version 2: `Worker NAME BOOTSTRAP FOLDER GROUP`. It ends at its first error.
 * If the folder has a file java.properties, its settings apply.
 */
public class Worker {
    private static final Set<TopicPartition> INPUTS = Set.of(new TopicPartition("input", 0), new TopicPartition("input", 1));
    private static final int KEYS = 20;
    private static final Set<Errors> FATAL = Set.of(Errors.PRODUCER_FENCED, Errors.INVALID_PRODUCER_EPOCH, Errors.INVALID_PRODUCER_ID_MAPPING,
        Errors.INVALID_TXN_STATE);

    private final Random random = new Random();
    private final String name;
    private final String group;
    private final FileOutputStream history;
    private final KafkaProducer<String, String> producer;
    private final KafkaConsumer<String, String> consumer;

    public static void main(String[] arguments) throws IOException {
        Worker worker = new Worker(arguments[0], arguments[1], arguments[2], arguments[3]);
        try {
            worker.run();
        } catch (RuntimeException error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (FATAL.contains(Errors.forException(cause))) {
                    worker.note("fatal", ",'request':'copy','code':'%s'", Errors.forException(cause));
                }
            }
            throw error;
        }
    }

    private Worker(String name, String bootstrap, String folder, String group) throws IOException {
        this.name = name;
        this.group = group;
        history = new FileOutputStream(folder + "/" + name + ".jsonl");
        Properties settings = new Properties();
        Path file = Path.of(folder, "java.properties");
        if (Files.exists(file)) {
            try (var reader = Files.newBufferedReader(file)) {
                settings.load(reader);
            }
        }
        settings.putAll(Map.of("bootstrap.servers", bootstrap, "transactional.id", group, "group.id", group, "enable.auto.commit", false,
            "isolation.level", "read_committed", "auto.offset.reset", "none"));
        producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    private void run() {
        note("init", ",'transactional_id':'%s','timeout_ms':60000", group);
        producer.initTransactions();
        note("initialized", "");
        consumer.assign(INPUTS);
        rewind();
        for (int number = 0; ; ) {
            long askedUs = nowUs();
            var records = consumer.poll(Duration.ofMillis(20));
            for (var record : records) {
                note("read", ",'partition':'input-%d','isolation':'read_committed','asked_us':%d,'from':%d,'next':%d,'records':[[%d,'%s']]",
                    record.partition(), askedUs, record.offset(), record.offset() + 1, record.offset(), record.value());
            }
            if (!records.isEmpty()) {
                copy(records, name + "/" + number, number % 4 != 1);
                number++;
            }
        }
    }

    private void copy(ConsumerRecords<String, String> records, String txn, boolean commits) {
        note("begin", ",'txn':'%s'", txn);
        producer.beginTransaction();
        for (var record : records) {
            String source = ",'source':{'group':'%s','partition':'input-%d','offset':%d}".formatted(group, record.partition(), record.offset());
            send(txn, new ProducerRecord<>("output", record.partition(), null, txn + ":" + record.offset()), source);
        }
        String key = String.valueOf(random.nextInt(KEYS));
        send(txn, new ProducerRecord<>("compacted", random.nextInt(2), key, txn), ",'key':'" + key + "'");
        send(txn, new ProducerRecord<>("expiring", random.nextInt(2), null, txn), "");
        producer.flush();
        records.nextOffsets().forEach((partition, next) ->
            note("offsets", ",'txn':'%s','group':'%s','partition':'%s','offset':%d", txn, group, partition, next.offset()));
        producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
        if (commits) {
            note("commit", ",'txn':'%s'", txn);
            producer.commitTransaction();
            note("end", ",'txn':'%s','outcome':'confirmed'", txn);
            System.out.println("committed");
        } else {
            producer.abortTransaction();
            note("end", ",'txn':'%s','outcome':'failed'", txn);
            rewind();
        }
    }

    private void send(String txn, ProducerRecord<String, String> record, String fields) {
        String which = ",'partition':'%s-%d','value':'%s'".formatted(record.topic(), record.partition(), record.value());
        note("send", "%s,'txn':'%s'%s", which, txn, fields);
        producer.send(record, (written, error) -> {
            if (error == null) {
                note("sent", "%s,'outcome':'confirmed','offset':%s", which, written.hasOffset() ? written.offset() : null);
            }
        });
    }

    private void rewind() {
        long askedUs = nowUs();
        var committed = consumer.committed(INPUTS);
        for (var partition : INPUTS) {
            Long offset = committed.get(partition) == null ? null : committed.get(partition).offset();
            note("position", ",'group':'%s','partition':'%s','asked_us':%d,'offset':%s", group, partition, askedUs, offset);
            consumer.seek(partition, offset == null ? 0 : offset);
        }
    }

    /** Writes one line of the history. `fields` is a format for JSON, with single quotes. */
    private synchronized void note(String op, String fields, Object... values) {
        String line = "{'at_us':%d,'client':'%s','op':'%s'%s}\n".formatted(nowUs(), name, op, fields.formatted(values));
        try {
            history.write(line.replace('\'', '"').getBytes());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** On Linux this is the monotonic clock that the other clients read. */
    private static long nowUs() {
        return System.nanoTime() / 1000;
    }
}
