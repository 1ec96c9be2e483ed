package org.fencepost.apache;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.stream.Collectors;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.Utils;

/** Gives a test's listeners their ports. A standalone node also gets the controller's, and a secured broker one on which the adapter is a super user. */
final class Listeners implements AutoCloseable {
    static final String ADAPTER = "ADAPTER", USER = "adapter", PASSWORD = "test";
    private static final String BUILDER = "principal.builder.class";
    private static final int FIRST_PORT = Integer.getInteger("fencepost.ports.first"), PORTS = Integer.getInteger("fencepost.ports.count");
    private static int portsUsed;

    /** The advertised port differs from the bound one if a proxy is in front. */
    private record Listener(String name, SecurityProtocol protocol, int bound, int advertised) {}

    private final List<Listener> all = new ArrayList<>();
    private final List<LoginProxy> proxies = new ArrayList<>();
    private final Map<String, Object> client = new HashMap<>(Map.of("client.id", "adapter"));
    private final String controller;
    private final boolean secured;

    /** Rewrites the listener settings in `properties`. */
    Listeners(Map<String, String> properties, boolean standalone) {
        Map<String, String> protocols = Utils.parseMap(properties.get("listener.security.protocol.map"), ":", ",");
        controller = properties.get("controller.listener.names").split(",")[0];
        for (String address : properties.get("listeners").split(",")) {
            String name = address.strip().split(":")[0];
            if (!name.equals(controller)) add(name, SecurityProtocol.forName(protocols.get(name)), properties);
        }
        properties.remove(BUILDER);
        SecurityProtocol toController = SecurityProtocol.forName(protocols.get(controller));
        if (standalone) add(controller, toController, properties);
        else if (toController.name.startsWith("SASL")) Security.copyJaas(new ListenerName(controller), properties);
        secured = Security.hasAuthorizer(properties) || all.get(0).protocol != SecurityProtocol.PLAINTEXT;
        if (secured) addAdapter(properties);
        client.put("bootstrap.servers", "localhost:" + adapterPort());
        properties.put("controller.listener.names", controller);
        properties.put("listeners", join(one -> one.name + "://127.0.0.1:" + one.bound));
        properties.put("advertised.listeners", join(one -> one.name + "://localhost:" + one.advertised));
        String unbound = standalone ? "" : "," + controller + ":" + toController;
        properties.put("listener.security.protocol.map", join(one -> one.name + ":" + one.protocol) + unbound);
    }

    private void add(String name, SecurityProtocol protocol, Map<String, String> properties) {
        String prefix = new ListenerName(name).configPrefix();
        String builder = properties.containsKey(prefix + BUILDER) ? properties.remove(prefix + BUILDER) : properties.get(BUILDER);
        int port = freePort();
        if (builder == null) {
            if (protocol.name.startsWith("SASL")) Security.copyJaas(new ListenerName(name), properties);
            // Kafka ignores the general value on such a listener. Fencepost does not start unless that is spelled out.
            if (protocol == SecurityProtocol.SASL_SSL) properties.putIfAbsent(prefix + "ssl.client.auth", "none");
            all.add(new Listener(name, protocol, port, port));
            return;
        }
        if (protocol != SecurityProtocol.PLAINTEXT) throw new Unsupported(Unsupported.PLUGIN, BUILDER + "=" + builder);
        int front = freePort();
        proxies.add(Peer.get(() -> new LoginProxy(name, front, port, Utils.newInstance(builder, KafkaPrincipalBuilder.class))));
        LoginProxy.SETTINGS.forEach((key, value) -> properties.put(prefix + key, value));
        all.add(new Listener(name, SecurityProtocol.SASL_PLAINTEXT, port, front));
    }

    private void addAdapter(Map<String, String> properties) {
        String prefix = new ListenerName(ADAPTER).configPrefix();
        properties.put(prefix + "sasl.enabled.mechanisms", "PLAIN");
        properties.put(prefix + "plain.sasl.jaas.config", Security.jaas(Security.PLAIN, Map.of("user_" + USER, PASSWORD)));
        properties.put(prefix + "plain.connections.max.reauth.ms", "0");
        if (Security.hasAuthorizer(properties)) properties.merge("super.users", "User:" + USER, (theirs, ours) -> theirs + ";" + ours);
        add(ADAPTER, SecurityProtocol.SASL_PLAINTEXT, properties);
        client.put("security.protocol", "SASL_PLAINTEXT");
        client.put("sasl.mechanism", "PLAIN");
        client.put("sasl.jaas.config", Security.jaas(Security.PLAIN, Map.of("username", USER, "password", PASSWORD)));
    }

    private String join(Function<Listener, String> text) {
        return all.stream().map(text).collect(Collectors.joining(","));
    }

    static synchronized int freePort() {
        for (int i = 0; i < PORTS; i++) {
            try (ServerSocket probe = new ServerSocket(FIRST_PORT + portsUsed++ % PORTS, 1, InetAddress.getLoopbackAddress())) {
                return probe.getLocalPort();
            } catch (IOException taken) {
                // Try the next one.
            }
        }
        throw new IllegalStateException("no free port");
    }

    int port(String name) {
        return all.stream().filter(one -> one.name.equalsIgnoreCase(name)).findFirst().orElseThrow().advertised;
    }

    int firstPort() {
        return all.get(0).advertised;
    }

    /** Whether the adapter must log in at its port. */
    boolean secured() {
        return secured;
    }

    int adapterPort() {
        return secured ? port(ADAPTER) : firstPort();
    }

    int controllerPort() {
        return port(controller);
    }

    /** The settings of the adapter's own client. */
    Map<String, Object> client() {
        return client;
    }

    @Override
    public void close() {
        proxies.forEach(proxy -> Utils.closeQuietly(proxy, "proxy"));
    }
}
