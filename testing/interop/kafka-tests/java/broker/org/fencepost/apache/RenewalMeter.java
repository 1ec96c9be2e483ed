package org.fencepost.apache;

import com.yammer.metrics.core.Meter;
import com.yammer.metrics.core.Metric;
import com.yammer.metrics.core.MetricName;
import com.yammer.metrics.core.MetricsRegistry;
import java.lang.reflect.Method;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** The meter of renewed records that ShareConsumerTest looks for in its own JVM, read from the broker's metrics page. */
final class RenewalMeter {
    private static final MetricName NAME = new MetricName("kafka.server", "ShareGroupMetrics", "RecordAcknowledgementsPerSec", null,
        "kafka.server:type=ShareGroupMetrics,name=RecordAcknowledgementsPerSec,ackType=Renew");

    private RenewalMeter() {}

    static void follow(Probe probe) {
        Meter meter = Inside.substitute(Meter.class, (name, args) -> switch (name) {
            case "count" -> probe.metric("fencepost_share_acknowledgements_total{ack_type=\"renew\"}");
            case "processWith", "stop" -> Inside.VOID;
            default -> null;
        });
        MetricsRegistry registry = KafkaYammerMetrics.defaultRegistry();
        registry.removeMetric(NAME);
        Peer.get(() -> {
            // The public methods register only meters that they have made.
            Method add = MetricsRegistry.class.getDeclaredMethod("getOrAdd", MetricName.class, Metric.class);
            add.setAccessible(true);
            return add.invoke(registry, NAME, meter);
        });
    }
}
