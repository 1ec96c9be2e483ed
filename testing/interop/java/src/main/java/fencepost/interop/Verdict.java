package fencepost.interop;

import java.util.concurrent.ExecutionException;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.ProducerFencedException;

/** The outcome of a transaction for an application that follows the client's documentation. */
final class Verdict {
    static final String COMMITTED = "committed";

    private Verdict() {
    }

    /** The steps of a transaction, ending with the commit. */
    interface Steps {
        void take() throws Exception;
    }

    /** Runs the steps and reports whether the producer committed, was fenced or failed fatally. */
    static String of(Steps steps) throws Exception {
        Exception why;
        try {
            steps.take();
            return COMMITTED;
        } catch (ExecutionException e) {
            why = (Exception) e.getCause();
        } catch (KafkaException e) {
            why = e;
        }
        // A send in a transaction that has ended throws one of these.
        boolean isFenced = why instanceof ProducerFencedException || why instanceof InvalidProducerEpochException;
        return (isFenced ? "goes on after " : "ended by ") + why.getClass().getSimpleName();
    }
}
