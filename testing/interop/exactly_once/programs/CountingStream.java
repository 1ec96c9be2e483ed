import java.io.IOException;
import java.util.Objects;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.processor.api.ContextualFixedKeyProcessor;
import org.apache.kafka.streams.processor.api.FixedKeyRecord;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.Stores;

/**
 * Kafka Streams with exactly_once_v2: it repartitions by key, and appends the key's count to each value. pipelines.py describes the command line.
 * A fourth argument is the group.protocol.
 */
final class CountingStream extends ContextualFixedKeyProcessor<String, String, String> {
    private static final String STORE = "counts";

    public static void main(String[] arguments) throws IOException {
        StreamsBuilder builder = new StreamsBuilder();
        builder.addStateStore(Stores.keyValueStoreBuilder(Stores.persistentKeyValueStore(STORE), Serdes.String(), Serdes.Long()));
        builder.<String, String>stream(arguments[1]).repartition().processValues(CountingStream::new, STORE).to(arguments[2]);
        Properties settings = new Properties();
        settings.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, arguments[0]);
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, arguments[2]);
        settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        settings.put(StreamsConfig.STATE_DIR_CONFIG, "streams-state");
        settings.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        settings.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        if (arguments.length > 3) {
            settings.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, arguments[3]);
        }
        try (KafkaStreams streams = new KafkaStreams(builder.build(), settings)) {
            streams.setUncaughtExceptionHandler(error -> {
                System.out.println((error + ", caused by " + error.getCause()).replace('\n', ' '));
                return StreamThreadExceptionResponse.REPLACE_THREAD;
            });
            streams.start();
            System.in.readAllBytes();
        }
    }

    @Override
    public void process(FixedKeyRecord<String, String> record) {
        KeyValueStore<String, Long> counts = context().getStateStore(STORE);
        long count = Objects.requireNonNullElse(counts.get(record.key()), 0L) + 1;
        counts.put(record.key(), count);
        context().forward(record.withValue(record.value() + " " + count));
    }
}
