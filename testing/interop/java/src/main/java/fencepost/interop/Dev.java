package fencepost.interop;

import fencepost.common.Failure;
import fencepost.common.Options;
import java.io.IOException;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;

/** The Java client against {@code fencepost dev} and against the testkit. */
final class Dev {
    /** Tests that run at once, each with its own broker. */
    private static final int TESTS = 4;
    private static final int STARTS_PER_SECOND_MIN = 100;

    private Dev() {
    }

    static String faults() throws IOException {
        for (String fault : new String[] {"drop-response?api=EndTxn", "crash-after-prepare"}) {
            commitsExactlyOnce(fault, "--topic", "orders:2");
            commitsExactlyOnce(fault, "--topic", "orders:2", "--start-epoch", "32766");
            commitsExactlyOnce(fault, "--topic", "orders:2", "--as-version", "3.5");
        }
        return "OK java commits exactly once through a lost response and a crash";
    }

    private static void commitsExactlyOnce(String fault, String... options) throws IOException {
        try (DevBroker broker = new DevBroker(options)) {
            broker.call("POST", "faults/" + fault);
            commit(broker.bootstrap, Map.of());
            if (!broker.call("POST", "advance?by=0s").contains("\"faults\":[]")) {
                throw new Failure(fault + " was not hit");
            }
            new Clients(broker.bootstrap).checkVisible("orders", Set.of("paid"));
        }
    }

    /** Commits to each broker whose address arrives on stdin. */
    static void firstCommit() {
        System.out.println("waiting");
        for (Scanner addresses = new Scanner(System.in); addresses.hasNext();) {
            commit(addresses.next(), Map.of());
            System.out.println("committed");
        }
    }

    /** Starts a broker, commits with a new producer and drops both, again and again. An equal run before it warms the JVM up. */
    static String starts(Options options) throws Exception {
        Process brokers = new ProcessBuilder(options.text("brokers")).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        int rounds = Math.max(1, (int) options.number("starts") / TESTS);
        ExecutorService threads = Executors.newFixedThreadPool(TESTS);
        double perSecond = 0;
        for (int run = 0; run < 2; run++) {
            long began = System.nanoTime();
            for (Future<Void> done : threads.invokeAll(IntStream.range(0, TESTS).mapToObj(test -> test(brokers, test, rounds)).toList())) {
                done.get();
            }
            perSecond = rounds * TESTS * 1e9 / (System.nanoTime() - began);
        }
        double cpuMs = brokers.info().totalCpuDuration().orElseThrow().toMillis() / (2.0 * rounds * TESTS);
        String line = String.format("%d testkit brokers, each with a Java transaction: %.0f a second, %.1f ms of broker CPU each",
            rounds * TESTS, perSecond, cpuMs);
        if (perSecond < STARTS_PER_SECOND_MIN) {
            throw new Failure(line);
        }
        return "OK " + line;
    }

    private static Callable<Void> test(Process brokers, int test, int rounds) {
        return () -> {
            for (int round = 0; round < rounds; round++) {
                String bootstrap;
                synchronized (brokers) {
                    brokers.outputWriter().append(test + "\n").flush();
                    bootstrap = brokers.inputReader().readLine();
                }
                // The client sleeps for its back-off after it has found the coordinator.
                commit(bootstrap, Map.of("retry.backoff.ms", 1, "metric.reporters", ""));
            }
            return null;
        };
    }

    private static void commit(String bootstrap, Map<String, Object> more) {
        Map<String, Object> settings = new HashMap<>(more);
        settings.put("transactional.id", "payments-" + bootstrap);
        try (KafkaProducer<String, String> producer = new Clients(bootstrap).producer(settings)) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("orders", "paid"));
            // Without a flush, the client now and then sends EndTxn before the record, which every broker refuses.
            producer.flush();
            producer.commitTransaction();
        }
    }
}
