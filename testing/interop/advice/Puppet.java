import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Java's clients, driven by lines of the form VERB NAME ARGUMENTS. test_advise.py has the same verbs for librdkafka. */
public final class Puppet {
    private final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();
    private final Map<String, KafkaConsumer<String, String>> consumers = new HashMap<>();

    public static void main(String[] arguments) throws IOException {
        var puppet = new Puppet();
        try (var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
            input.lines().map(line -> List.of(line.split(" "))).forEach(words -> {
                try {
                    puppet.obey(words.get(0), words.get(1), words.subList(2, words.size()));
                    System.out.println("= ok");
                } catch (KafkaException error) {
                    System.out.println("= " + error);
                }
            });
        }
    }

    private void obey(String verb, String name, List<String> rest) {
        var producer = producers.get(name);
        var consumer = consumers.get(name);
        switch (verb) {
            case "producer" -> {
                producers.put(name, new KafkaProducer<>(settings(rest), new StringSerializer(), new StringSerializer()));
                producers.get(name).initTransactions();
            }
            case "write" -> {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(rest.get(0), "v"));
                producer.flush();
            }
            case "send_offsets" -> {
                var source = consumers.get(rest.get(0));
                var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
                source.assignment().forEach(it -> offsets.put(it, new OffsetAndMetadata(source.position(it))));
                producer.sendOffsetsToTransaction(offsets, source.groupMetadata());
            }
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "crash" -> producer.close(Duration.ZERO);
            case "consumer" -> {
                var settings = settings(rest.subList(1, rest.size()));
                settings.put("max.poll.records", 1);
                consumers.put(name, new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer()));
                consumers.get(name).subscribe(rest.subList(0, 1));
            }
            case "read" -> {
                while (consumer.poll(Duration.ofSeconds(1)).isEmpty()) {
                    System.out.println("waiting for a record");
                }
            }
            case "commit_plainly" -> consumer.commitSync();
            case "leave" -> consumer.close();
            default -> throw new IllegalArgumentException(verb);
        }
    }

    private static Map<String, Object> settings(List<String> pairs) {
        var settings = new HashMap<String, Object>();
        pairs.forEach(pair -> settings.put(pair.split("=")[0], pair.split("=")[1]));
        return settings;
    }
}
