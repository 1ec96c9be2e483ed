package org.fencepost.apache;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageEvent;
import org.apache.kafka.test.TestUtils;

/** Replaces the Java plugins of tiered storage with Fencepost's own store, in a directory. */
final class Tiering {
    static final String STORE = "fencepost.remote.log.store";
    private static final String ENABLE = "remote.log.storage.system.enable";
    private static final String PLUGIN_KEYS = "(remote\\.log\\.(storage|metadata)\\.manager|(rsm|rlmm)\\.config)\\..*";

    private Tiering() {}

    static boolean isOn(Map<String, String> properties) {
        return "true".equals(properties.get(ENABLE));
    }

    /** Rewrites `properties`, if they turn tiering on. The brokers of a cluster get their {@link Store} later. */
    static void translate(Map<String, String> properties, boolean standalone) {
        if (!isOn(properties)) return;
        if (Peer.IS_KAFKA) {
            keepPlugins(properties, standalone);
            return;
        }
        properties.keySet().removeIf(key -> key.matches(PLUGIN_KEYS));
        if (standalone) properties.put(STORE, Peer.get(() -> Files.createTempDirectory("store")).toString());
    }

    /**
     * The two starts of a log, at one request each. `testBasicTransactions` expects a local start that holds only until the next upload,
     * and an admin client's lookups are often too slow for that.
     */
    static Inside.Answers starts(Peer peer, TopicPartition tp) {
        return (name, args) -> switch (name) {
            case "logStartOffset" -> Probe.offset(peer, tp, ListOffsetsRequest.EARLIEST_TIMESTAMP);
            case "localLogStartOffset" -> Probe.offset(peer, tp, ListOffsetsRequest.EARLIEST_LOCAL_TIMESTAMP);
            default -> null;
        };
    }

    /** Apache Kafka loads the plugins from this JVM's jars. A standalone node is the only broker for their topic. */
    private static void keepPlugins(Map<String, String> properties, boolean standalone) {
        // The plugin's own class may be a patched one, from the adapter's jar.
        properties.put("remote.log.storage.manager.class.path", jar(LocalTieredStorageEvent.class) + ":" + jar(TestUtils.class));
        if (!standalone) return;
        String prefix = properties.getOrDefault("remote.log.metadata.manager.impl.prefix", "rlmm.config.") + "remote.log.metadata.topic.";
        properties.put(prefix + "replication.factor", "1");
        properties.put(prefix + "min.isr", "1");
    }

    private static Path jar(Class<?> type) {
        return Peer.get(() -> Path.of(type.getProtectionDomain().getCodeSource().getLocation().toURI()));
    }
}
