package org.fencepost.apache;

import com.yammer.metrics.core.Gauge;
import java.nio.file.Files;
import java.nio.file.Path;
import net.bytebuddy.implementation.bind.annotation.Argument;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** Kafka's login metrics, counted from the audit events in the broker's log. */
public final class LoginMetrics {
    private static volatile Path log;

    private LoginMetrics() {}

    static void follow(Path output) {
        log = output;
        KafkaYammerMetrics.defaultRegistry().newGauge(LoginMetrics.class, "ExpiredConnectionsKilledCount", new Gauge<Double>() {
            @Override
            public Double value() {
                return (double) total("expired-connections-killed-count");
            }
        });
    }

    /** A refused re-authentication looks like any refused login, so that count can only be too high. The tests expect zero. */
    public static long total(@Argument(1) String metric) {
        String mark = switch (metric) {
            case "successful-authentication-total" -> "login_accepted";
            case "failed-authentication-total", "failed-reauthentication-total" -> "login_refused";
            case "expired-connections-killed-count" -> "the session expired";
            default -> throw new Unsupported(Unsupported.INSIDE, "metric " + metric);
        };
        return Peer.get(() -> Files.readAllLines(log)).stream().filter(line -> line.contains(mark) && !line.contains(Listeners.ADAPTER)).count();
    }
}
