package org.fencepost.apache;

import java.lang.reflect.Field;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.apache.kafka.common.test.MockFaultHandler;
import org.apache.kafka.common.test.TestKitNodes;

/** The brokers behind Streams' EmbeddedKafkaCluster: one standalone node, or a {@link Member} for each under a controller in this JVM. */
public final class Embedded {
    /** Whether a single broker joins the kit's controller too. For Apache Kafka that saves the JVM that would format it. */
    private static final boolean JOINS = Peer.IS_KAFKA || Boolean.getBoolean("fencepost.joins");
    private static final String PROTOCOLS = "listener.security.protocol.map";

    private Embedded() {}

    /** Takes the place of `setCombined`. A controller in this JVM and a broker process cannot be one node. */
    public static TestKitNodes.Builder separate(TestKitNodes.Builder nodes, boolean combined) {
        return nodes.setCombined(false);
    }

    /** Takes the place of `build`. */
    public static KafkaClusterTestKit build(KafkaClusterTestKit.Builder builder) throws Exception {
        TestKitNodes nodes = (TestKitNodes) field(builder, "nodes");
        Map<?, ?> wanted = (Map<?, ?>) field(builder, "configProps");
        // A plugin of the tests cannot run in another process. Excluded has the tests that read from it, and the others of their class do without.
        wanted.remove("metric.reporters");
        // The tests' certificate is for a host name, and a broker reaches the controller by its address.
        if (wanted.get(PROTOCOLS) instanceof String map) builder.setConfigProp(PROTOCOLS, map.replace("CONTROLLER:SSL", "CONTROLLER:PLAINTEXT"));
        if (JOINS || nodes.brokerNodes().size() > 1) return builder.build();
        Map<Object, Object> properties = new HashMap<>(wanted);
        properties.putAll(nodes.brokerNodes().get(0).propertyOverrides());
        String client = nodes.brokerListenerName().value(), controller = nodes.controllerListenerName().value();
        properties.putIfAbsent("listeners", client + "://localhost:0");
        properties.putIfAbsent("inter.broker.listener.name", client);
        properties.putIfAbsent("controller.listener.names", controller);
        properties.putIfAbsent(PROTOCOLS, client + ":PLAINTEXT," + controller + ":PLAINTEXT");
        properties.putIfAbsent("unstable.api.versions.enable", "true");
        return standalone(new Peer(0, 1, properties, Map.of(), null));
    }

    private static KafkaClusterTestKit standalone(Peer peer) {
        return Inside.substitute(KafkaClusterTestKit.class, (name, args) -> switch (name) {
            case "nonFatalFaultHandler" -> new MockFaultHandler(name);
            // It only counts them.
            case "brokers" -> Collections.singletonMap(peer.id, null);
            case "bootstrapServers" -> "localhost:" + peer.listeners.firstPort();
            // The node formats its own directory, and `start` returns when it is ready.
            case "format", "waitForReadyBrokers" -> Inside.VOID;
            case "startup" -> {
                peer.start();
                yield Inside.VOID;
            }
            case "close" -> {
                peer.end();
                yield Inside.VOID;
            }
            default -> null;
        });
    }

    private static Object field(Object owner, String name) throws ReflectiveOperationException {
        Field field = owner.getClass().getDeclaredField(name);
        field.setAccessible(true);
        return field.get(owner);
    }
}
