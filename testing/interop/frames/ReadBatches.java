import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.utils.internals.BufferSupplier;

/** Reads each batch of a file, one a line in hexadecimal, as the consumer does. Prints whether it could. */
public class ReadBatches {
    public static void main(String[] arguments) throws Exception {
        for (String line : Files.readAllLines(Path.of(arguments[0]))) {
            var batch = MemoryRecords.readableRecords(ByteBuffer.wrap(HexFormat.of().parseHex(line))).firstBatch();
            try (var records = batch.streamingIterator(BufferSupplier.create())) {
                records.forEachRemaining(record -> { });
                System.out.println("reads");
            } catch (RuntimeException | Error failure) {
                System.out.println("fails");
            }
        }
    }
}
