package fencepost.interop;

import fencepost.common.Failure;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.kafka.common.TopicPartition;

/** The test that has started this program. A request is a line on stdout, and its result is a line on stdin. */
final class Harness {
    private static final BufferedReader RESULTS = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    private static final int POLL_MS = 10;

    private Harness() {
    }

    static synchronized String ask(String request) throws IOException {
        System.out.println(request);
        String result = RESULTS.readLine();
        if (result == null) {
            throw new Failure("no result of " + request);
        }
        return result;
    }

    /** Repeats a request until its result is not empty. */
    private static String await(String request) throws IOException, InterruptedException {
        long deadline = System.nanoTime() + Clients.PATIENCE.toNanos();
        for (String result = ask(request); ; result = ask(request)) {
            if (!result.isEmpty()) {
                return result;
            }
            if (System.nanoTime() > deadline) {
                throw new Failure("waited in vain for " + request);
            }
            Thread.sleep(POLL_MS);
        }
    }

    /** Holds the broker in its next write to a partition. There is one such hold at a time. */
    static final class HeldWrite {
        HeldWrite(TopicPartition partition) throws IOException {
            ask("hold-write " + partition);
        }

        void awaitHeld() throws IOException, InterruptedException {
            await("held-write");
        }

        void letGo() throws IOException {
            ask("release-write");
        }
    }

    /** A proxy of the test in front of its broker. test_late_commit.py has the other side. */
    static final class Proxy {
        private final String address;

        /** Lets {@code passing} requests of {@code api} through and holds the next. */
        Proxy(String api, int passing) throws IOException {
            address = ask("proxy " + api + " " + passing);
        }

        String address() {
            return address;
        }

        void awaitHeld() throws IOException, InterruptedException {
            await("held " + address);
        }

        /** Returns when what was held has been forwarded. */
        void letGo() throws IOException {
            ask("release " + address);
        }

        /** Waits for the API's first response and returns its error code. */
        short firstAnswer() throws IOException, InterruptedException {
            return Short.parseShort(await("first-error " + address));
        }
    }
}
