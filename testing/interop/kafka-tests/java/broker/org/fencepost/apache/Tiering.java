package org.fencepost.apache;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorage;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import org.apache.kafka.test.TestUtils;
import scala.Option;

/** Replaces the Java plugins of tiered storage with Fencepost's own store, in a directory. */
final class Tiering {
    private static final String ENABLE = "remote.log.storage.system.enable";
    private static final String PLUGIN_KEYS = "(remote\\.log\\.(storage|metadata)\\.manager|(rsm|rlmm)\\.config)\\..*";

    private Tiering() {}

    static boolean isOn(Map<String, String> properties) {
        return "true".equals(properties.get(ENABLE));
    }

    /** Rewrites `properties`, if they turn tiering on. */
    static void translate(Map<String, String> properties, boolean standalone) {
        if (!isOn(properties)) return;
        if (!standalone) throw new Unsupported(Unsupported.CLUSTER, "only a standalone node has tiered storage");
        if (Peer.IS_KAFKA) {
            keepPlugins(properties);
            return;
        }
        properties.keySet().removeIf(key -> key.matches(PLUGIN_KEYS));
        properties.put("fencepost.remote.log.store", Peer.get(() -> Files.createTempDirectory("store")).toString());
    }

    /**
     * The two starts of a log, at one request each. `testBasicTransactions` expects a local start that holds only until the next upload,
     * and an admin client's lookups are often too slow for that.
     */
    static Option<UnifiedLog> log(Peer peer, TopicPartition tp) {
        return Option.apply(Inside.substitute(UnifiedLog.class, (name, args) -> switch (name) {
            case "logStartOffset" -> Probe.offset(peer, tp, ListOffsetsRequest.EARLIEST_TIMESTAMP);
            case "localLogStartOffset" -> Probe.offset(peer, tp, ListOffsetsRequest.EARLIEST_LOCAL_TIMESTAMP);
            default -> null;
        }));
    }

    /** Apache Kafka loads the plugins from this JVM's jars, and has one broker for their topic. */
    private static void keepPlugins(Map<String, String> properties) {
        properties.put("remote.log.storage.manager.class.path", jar(LocalTieredStorage.class) + ":" + jar(TestUtils.class));
        String prefix = properties.getOrDefault("remote.log.metadata.manager.impl.prefix", "rlmm.config.") + "remote.log.metadata.topic.";
        properties.put(prefix + "replication.factor", "1");
        properties.put(prefix + "min.isr", "1");
    }

    private static Path jar(Class<?> type) {
        return Peer.get(() -> Path.of(type.getProtectionDomain().getCodeSource().getLocation().toURI()));
    }
}
