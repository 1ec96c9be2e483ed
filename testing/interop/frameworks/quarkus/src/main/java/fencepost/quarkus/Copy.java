package fencepost.quarkus;

import io.smallrye.mutiny.Uni;
import io.smallrye.reactive.messaging.kafka.KafkaRecordBatch;
import io.smallrye.reactive.messaging.kafka.transactions.KafkaTransactions;
import jakarta.enterprise.context.ApplicationScoped;
import org.eclipse.microprofile.reactive.messaging.Channel;
import org.eclipse.microprofile.reactive.messaging.Incoming;

/** Copies {@code input} to {@code output}, with one transaction for each batch and its offsets. */
@ApplicationScoped
public class Copy {
    @Channel("output")
    KafkaTransactions<String> transactions;

    @Incoming("input")
    public Uni<Void> copy(KafkaRecordBatch<String, String> batch) {
        return transactions.withTransactionAndAck(batch, output -> {
            batch.getPayload().forEach(output::send);
            return Uni.createFrom().voidItem();
        });
    }
}
