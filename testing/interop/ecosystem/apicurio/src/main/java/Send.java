import io.apicurio.registry.serde.avro.AvroKafkaSerializer;
import java.io.StringReader;
import java.util.Properties;
import org.apache.avro.SchemaBuilder;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.generic.GenericRecordBuilder;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;

/** For each pair of arguments, a topic and a producer's properties, writes the key {"id":7} and the value {"TOPIC":21}. */
public final class Send {
    public static void main(String[] arguments) throws Exception {
        for (int index = 0; index < arguments.length; index += 2) {
            String topic = arguments[index];
            var properties = new Properties();
            properties.load(new StringReader(arguments[index + 1]));
            properties.put("key.serializer", AvroKafkaSerializer.class);
            properties.put("value.serializer", AvroKafkaSerializer.class);
            try (var producer = new KafkaProducer<GenericRecord, GenericRecord>(properties)) {
                producer.send(new ProducerRecord<>(topic, row("id", 7), row(topic, 21))).get();
            }
        }
        // The registry's client leaves threads behind.
        System.exit(0);
    }

    private static GenericRecord row(String field, int value) {
        return new GenericRecordBuilder(SchemaBuilder.record("Row").fields().requiredInt(field).endRecord()).set(field, value).build();
    }
}
