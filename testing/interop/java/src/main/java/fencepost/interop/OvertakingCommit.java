package fencepost.interop;

import fencepost.common.Failure;
import fencepost.common.Options;
import java.lang.reflect.Field;
import java.util.HashSet;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;

/**
 * Forces the race in which the producer's EndTxn overtakes the last record of its transaction.
 *
 * <p>The sender thread first checks that no batch is incomplete, and then takes the next transactional request, without a lock over both steps.
 * This program pauses it between them, as a scheduler may, while the application sends a record and ends the transaction.
 */
final class OvertakingCommit {
    private OvertakingCommit() {
    }

    /** Commits or aborts "first" and "second", then writes "third" in a transaction with the other outcome. */
    static String run(Options options) throws Exception {
        String topic = options.text("topic");
        try (KafkaProducer<String, String> producer = new Clients(options.text("bootstrap")).producer(Map.of("transactional.id", topic))) {
            PausingBatches batches = new PausingBatches();
            Object incomplete = read(read(producer, "accumulator"), "incomplete");
            field(incomplete, "incomplete").set(incomplete, batches);
            producer.initTransactions();

            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic, 0, null, "first"), (metadata, error) -> batches.arm()).get();
            batches.awaitPause();
            Future<RecordMetadata> second = producer.send(new ProducerRecord<>(topic, 0, null, "second"));
            batches.resumeOnceBlocked(Thread.currentThread());
            if (Boolean.parseBoolean(options.text("flush"))) {
                producer.flush();
            }
            boolean commits = options.text("end").equals("commit");
            end(producer, commits);

            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic, 0, null, "third")).get();
            boolean wasOvertaken = second.get().offset() > 1;
            end(producer, !commits);
            return wasOvertaken ? "ended with a record unsent" : "ended with both records sent";
        }
    }

    private static void end(KafkaProducer<String, String> producer, boolean commits) {
        if (commits) {
            producer.commitTransaction();
        } else {
            producer.abortTransaction();
        }
    }

    private static Field field(Object owner, String name) throws NoSuchFieldException {
        Field field = owner.getClass().getDeclaredField(name);
        field.setAccessible(true);
        return field;
    }

    private static Object read(Object owner, String name) throws ReflectiveOperationException {
        return field(owner, name).get(owner);
    }

    /** The producer's set of incomplete batches. The producer locks the set itself, and waiting releases that lock, so the pause acts as one just after it. */
    @SuppressWarnings("serial")
    private static final class PausingBatches extends HashSet<Object> {
        private boolean isArmed;
        private boolean hasPaused;
        private Thread application;

        synchronized void arm() {
            isArmed = true;
        }

        synchronized void awaitPause() throws InterruptedException {
            while (!hasPaused) {
                wait();
            }
        }

        /** Ends the pause when this thread waits for its flush, commit or abort. */
        synchronized void resumeOnceBlocked(Thread thread) {
            application = thread;
        }

        @Override
        public synchronized boolean isEmpty() {
            boolean wasEmpty = super.isEmpty();
            if (wasEmpty && isArmed && !hasPaused && isChoosingRequest()) {
                hasPaused = true;
                notifyAll();
                try {
                    while (!isApplicationWaiting()) {
                        wait(1);
                    }
                } catch (InterruptedException e) {
                    throw new Failure("the sender was interrupted");
                }
            }
            return wasEmpty;
        }

        private boolean isApplicationWaiting() {
            Thread.State state = application == null ? null : application.getState();
            return state == Thread.State.WAITING || state == Thread.State.TIMED_WAITING;
        }

        private static boolean isChoosingRequest() {
            return StackWalker.getInstance().walk(frames -> frames.anyMatch(frame -> frame.getMethodName().equals("maybeSendAndPollTransactionalRequest")));
        }
    }
}
