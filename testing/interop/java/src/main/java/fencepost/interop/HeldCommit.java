package fencepost.interop;

import fencepost.common.Failure;
import fencepost.common.Options;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.AbortTransactionSpec;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.TransactionDescription;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.protocol.Errors;

/**
 * Delivers a commit at a chosen point of the coordinator's abort (KAFKA-20785) by holding it in a proxy.
 *
 * <p>To pause the abort, an operator's marker with a higher coordinator epoch makes one partition reject the coordinator's marker. The
 * abort completes after that topic is deleted and the broker restarts. The program asks {@link Harness} for that.
 *
 * <p>To deliver a commit while a marker is being written, the test holds the broker in its write to that partition's segment.
 *
 * <p>If a transaction times out before its commit is held, the run has shown nothing. It prints "too slow", and the test starts it again
 * with a longer timeout. Any other round that does not reach its point fails. Results are checked as in {@link LateCommit}.
 */
final class HeldCommit {
    private static final int BLOCK_MS = 180_000;
    private static final int LATER_COORDINATOR = 1_000_000;

    /** The point of the abort at which the commit arrives. */
    private enum Point {
        BEFORE_THE_ABORT("before the abort"),
        BEFORE_THE_MARKERS("the abort is decided, no marker is written"),
        BETWEEN_THE_MARKERS("some markers are written"),
        WHILE_MARKERS_ARE_WRITTEN("markers are being written"),
        AFTER_THE_MARKERS("the abort is complete"),
        SUCCESSOR("a successor has its pair");

        final String words;

        Point(String words) {
            this.words = words;
        }

        boolean isHeld() {
            return this == BEFORE_THE_MARKERS || this == BETWEEN_THE_MARKERS;
        }
    }

    /** A round's name and outcome. */
    private record Told(String round, String told, Set<String> visible) {
    }

    /** The machine was so busy that a transaction timed out while its round was being prepared. */
    private static final class TooSlow extends Exception {
        private static final long serialVersionUID = 1;

        TooSlow(Exception cause) {
            super(cause);
        }
    }

    private final int shortTimeoutMs;
    private final Clients clients;
    private final Admin admin;
    private final String topic = "held-commit-" + UUID.randomUUID();

    private HeldCommit(Options options) throws Exception {
        String bootstrap = options.text("bootstrap");
        shortTimeoutMs = options.number("timeout-ms", 2_000);
        clients = new Clients(bootstrap);
        admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        clients.createTopics(topic);
    }

    static String run(Options options) throws Exception {
        HeldCommit run = new HeldCommit(options);
        Queue<String> ids = new ArrayDeque<>(Arrays.asList(options.text("ids", "").split(",")));
        boolean isNamed = !options.text("ids", "").isEmpty();
        int rounds = options.number("rounds", 5);
        List<Round> all = new ArrayList<>();
        ExecutorService threads = Executors.newCachedThreadPool();
        try {
            for (boolean isTimeout : List.of(true, false)) {
                for (Point point : Point.values()) {
                    for (int n = 0; n < rounds; n++) {
                        String id = isNamed ? ids.remove() : run.topic + "-" + all.size();
                        Round round = run.new Round(id, isTimeout, point);
                        all.add(round);
                        // A held write would stall the other rounds, so these run one at a time.
                        if (point == Point.WHILE_MARKERS_ARE_WRITTEN) {
                            round.meet();
                        }
                    }
                }
            }
            List<Round> held = all.stream().filter(round -> round.point.isHeld()).toList();
            each(threads, all.stream().filter(round -> !round.point.isHeld() && round.point != Point.WHILE_MARKERS_ARE_WRITTEN).toList(), Round::meet);
            each(threads, held, Round::meet);
            if (!held.isEmpty()) {
                run.admin.deleteTopics(held.stream().map(Round::refusing).toList()).all().get();
                Harness.ask("restart");
            }
            List<Told> told = each(threads, all, Round::end);
            run.clients.checkVisible(run.topic, told.stream().flatMap(one -> one.visible().stream()).collect(Collectors.toSet()));
            return table(told);
        } catch (TooSlow e) {
            return "too slow: " + e.getMessage();
        } finally {
            for (Round round : all) {
                round.close();
            }
            threads.shutdownNow();
            run.admin.close();
        }
    }

    private static String table(List<Told> told) {
        Map<String, Map<String, Long>> table = told.stream().collect(Collectors.groupingBy(
            Told::round, LinkedHashMap::new, Collectors.groupingBy(Told::told, TreeMap::new, Collectors.counting())));
        List<String> lines = new ArrayList<>();
        table.forEach((round, outcomes) -> lines.add("  " + round + ": " + outcomes));
        return String.join(System.lineSeparator(), lines);
    }

    /** A step of a round. */
    private interface Step<T> {
        T take(Round round) throws Exception;
    }

    private static <T> List<T> each(ExecutorService threads, Collection<Round> rounds, Step<T> step) throws Exception {
        List<Callable<T>> steps = rounds.stream().<Callable<T>>map(round -> () -> step.take(round)).toList();
        List<T> results = new ArrayList<>();
        for (Future<T> one : threads.invokeAll(steps)) {
            try {
                results.add(one.get());
            } catch (ExecutionException e) {
                throw e.getCause() instanceof TooSlow slow ? slow : e;
            }
        }
        return results;
    }

    /** One transactional id. */
    private final class Round implements AutoCloseable {
        private final String id;
        private final boolean isTimeout;
        private final Point point;
        private final int timeoutMs;
        private final Harness.Proxy commits;
        /** Holds the successor's second InitProducerId. The first aborts, and the second gets the id and epoch. */
        private final Harness.Proxy pairs;
        private final KafkaProducer<String, String> producer;
        private final KafkaProducer<String, String> other;
        private final Set<String> values = new HashSet<>();
        private final ExecutorService own = Executors.newCachedThreadPool();
        private Future<String> verdict;
        private Future<?> succession;
        private long producerId;
        private long began;
        private Harness.HeldWrite marker;

        Round(String id, boolean isTimeout, Point point) throws Exception {
            this.id = id;
            this.isTimeout = isTimeout;
            this.point = point;
            commits = new Harness.Proxy("EndTxn", 0);
            boolean waits = !isTimeout && point != Point.SUCCESSOR;
            pairs = new Harness.Proxy("InitProducerId", waits ? 1 : Integer.MAX_VALUE);
            boolean mayTimeOut = isTimeout && point != Point.BEFORE_THE_ABORT;
            timeoutMs = mayTimeOut ? shortTimeoutMs : BLOCK_MS;
            Map<String, Object> settings = Map.of("transactional.id", id, "transaction.timeout.ms", timeoutMs, "max.block.ms", BLOCK_MS);
            producer = new Clients(commits.address()).producer(settings);
            other = new Clients(pairs.address()).producer(settings);
        }

        /** The topic that refuses the coordinator's markers. */
        String refusing() {
            return id + "-refuses";
        }

        /** Starts the abort and releases the commit at the chosen point. */
        Void meet() throws Exception {
            producer.initTransactions();
            if (point.isHeld()) {
                clients.createTopics(refusing());
            }
            began = System.nanoTime();
            try {
                holdCommit();
            } catch (Exception e) {
                throw hasTimedOut() ? new TooSlow(e) : e;
            }
            if (point == Point.BEFORE_THE_ABORT) {
                commits.letGo();
                verdict.get();
                return null;
            }
            abort();
            commits.letGo();
            if (point == Point.WHILE_MARKERS_ARE_WRITTEN) {
                // A broker may respond before or after the write ends, so the first response has no fixed code.
                marker.letGo();
                await(TransactionState.COMPLETE_ABORT);
                return null;
            }
            Errors first = Errors.forCode(commits.firstAnswer());
            if (point.isHeld() != (first == Errors.CONCURRENT_TRANSACTIONS)) {
                throw new Failure(id + ", " + point.words + ": the commit was first told " + first);
            }
            return null;
        }

        /** Writes the transaction, and returns when the proxy holds its commit. */
        private void holdCommit() throws Exception {
            producer.beginTransaction();
            if (point != Point.BEFORE_THE_MARKERS) {
                values.addAll(Clients.sendAll(producer, topic, id + "-late"));
            }
            if (point.isHeld()) {
                Clients.sendAll(producer, refusing(), id);
                refuse();
            }
            expect(TransactionState.ONGOING);
            producerId = described().producerId();
            verdict = own.submit(() -> Verdict.of(producer::commitTransaction));
            commits.awaitHeld();
            if (point == Point.WHILE_MARKERS_ARE_WRITTEN) {
                marker = new Harness.HeldWrite(new TopicPartition(topic, Clients.PARTITIONS - 1));
                // The broker cannot be asked whether the hold came in time, because it may be held already.
                if (hasTimedOut()) {
                    throw new Failure(id + " may have timed out before its marker could be held");
                }
            }
        }

        private boolean hasTimedOut() {
            return System.nanoTime() - began >= Duration.ofMillis(timeoutMs).toNanos();
        }

        /** Starts the abort and waits until it reaches the chosen point. */
        private void abort() throws Exception {
            if (!isTimeout) {
                succession = own.submit(other::initTransactions);
            }
            if (point.isHeld()) {
                await(TransactionState.PREPARE_ABORT);
                if (point == Point.BETWEEN_THE_MARKERS) {
                    for (TopicPartition partition : Clients.partitions(topic)) {
                        awaitMarker(partition);
                    }
                }
                expect(TransactionState.PREPARE_ABORT);
            } else if (point == Point.WHILE_MARKERS_ARE_WRITTEN) {
                marker.awaitHeld();
            } else if (point == Point.AFTER_THE_MARKERS) {
                await(TransactionState.COMPLETE_ABORT);
            } else {
                if (isTimeout) {
                    await(TransactionState.COMPLETE_ABORT);
                    other.initTransactions();
                } else {
                    succession.get();
                }
                expect(TransactionState.EMPTY);
            }
        }

        /** Makes the partition reject the coordinator's markers. */
        private void refuse() throws Exception {
            TransactionDescription now = described();
            for (TopicPartition partition : Clients.partitions(refusing())) {
                admin.abortTransaction(new AbortTransactionSpec(partition, now.producerId(), (short) now.producerEpoch(), LATER_COORDINATOR)).all().get();
            }
        }

        private void awaitMarker(TopicPartition partition) throws Exception {
            long deadline = System.nanoTime() + Clients.PATIENCE.toNanos();
            while (admin.describeProducers(List.of(partition)).partitionResult(partition).get().activeProducers().stream()
                .anyMatch(one -> one.producerId() == producerId && one.currentTransactionStartOffset().isPresent())) {
                if (System.nanoTime() > deadline) {
                    throw new Failure(partition + " got no marker");
                }
            }
        }

        private TransactionDescription described() throws Exception {
            return admin.describeTransactions(List.of(id)).description(id).get();
        }

        private void expect(TransactionState wanted) throws Exception {
            TransactionState state = described().state();
            if (state != wanted) {
                throw new Failure(id + ", " + point.words + ": " + state + " instead of " + wanted);
            }
        }

        private void await(TransactionState wanted) throws Exception {
            long deadline = System.nanoTime() + Clients.PATIENCE.toNanos();
            while (described().state() != wanted) {
                if (System.nanoTime() > deadline) {
                    expect(wanted);
                }
                Thread.sleep(5);
            }
        }

        /** Collects the commit's outcome, then continues with a new producer. */
        Told end() throws Exception {
            String told = verdict.get();
            if (told.equals(Verdict.COMMITTED) != (point == Point.BEFORE_THE_ABORT)) {
                throw new Failure(id + ", " + point.words + ": the application was told: " + told);
            }
            pairs.letGo();
            if (succession != null) {
                succession.get();
            }
            Set<String> visible = new HashSet<>();
            if (told.equals(Verdict.COMMITTED)) {
                visible.addAll(values);
            }
            if (!told.startsWith("ended")) {
                try (KafkaProducer<String, String> next = clients.producer(Map.of("transactional.id", id, "max.block.ms", BLOCK_MS))) {
                    next.initTransactions();
                    next.beginTransaction();
                    visible.addAll(Clients.sendAll(next, topic, id + "-again"));
                    next.commitTransaction();
                }
            }
            String round = (isTimeout ? "timeout, " : "new instance, ") + point.words;
            return new Told(round, told, visible);
        }

        @Override
        public void close() {
            own.shutdownNow();
            producer.close(Duration.ZERO);
            other.close(Duration.ZERO);
        }
    }
}
