package org.fencepost.apache;

import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.stream.Collectors;
import kafka.server.BrokerServer;
import kafka.server.KafkaApis;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.metrics.Gauge;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.BrokerState;
import scala.Option;

/** A Fencepost process in the place of one broker of a test's cluster. It joins the controllers that run in this JVM. */
public final class Member implements Inside.Life {
    private static final Queue<Member> ALL = new ConcurrentLinkedQueue<>();

    private final SharedServer shared;
    private final KafkaConfig config;
    private final Peer peer;
    private final Probe probe;
    private volatile BrokerState state = BrokerState.NOT_RUNNING;
    private boolean ended;

    private Member(SharedServer shared) {
        this.shared = shared;
        KafkaConfig wanted = shared.brokerConfig();
        int metricsPort = Listeners.freePort();
        Map.Entry<String, String> quorum = quorum(shared);
        peer = Peer.member(wanted.nodeId(), wanted.originals(), Map.of(
            "process.roles", "broker",
            "log.dirs", String.join(",", wanted.logDirs()),
            "metadata.log.dir", wanted.metadataLogDir(),
            quorum.getKey(), quorum.getValue(),
            "fencepost.metrics.listener", "127.0.0.1:" + metricsPort));
        probe = new Probe(peer, metricsPort);
        config = new KafkaConfig(wanted.originals(), false) {
            /** Tests look here to see that a dynamic setting has reached the broker. */
            @Override
            public Map<String, Object> originals() {
                Map<String, Object> all = new HashMap<>(super.originals());
                if (running()) all.putAll(probe.dynamicSettings());
                return all;
            }
        };
    }

    /** Takes the place of BrokerServer's constructor. */
    public static BrokerServer create(SharedServer shared) {
        Member member = new Member(shared);
        ALL.add(member);
        return member.broker();
    }

    /** Ends the brokers of the current test. */
    public static void killAll() {
        for (Member member = ALL.poll(); member != null; member = ALL.poll()) member.kill();
        Store.end();
    }

    /** The setting that names the controllers. A Java broker cannot find those of a static quorum from bootstrap servers. */
    private static Map.Entry<String, String> quorum(SharedServer shared) {
        Object voters = shared.brokerConfig().originals().get("controller.quorum.voters");
        if (Peer.IS_KAFKA && voters != null) return Map.entry("controller.quorum.voters", voters.toString());
        return Map.entry("controller.quorum.bootstrap.servers", controllers(shared));
    }

    private static String controllers(SharedServer shared) {
        var voters = shared.controllerQuorumVotersFuture().join().values();
        return (voters.isEmpty() ? shared.bootstrapServers() : voters).stream().map(InetSocketAddress::getPort)
            .map(port -> "127.0.0.1:" + port).collect(Collectors.joining(","));
    }

    /** What differs between the brokers of a cluster comes from this one's probe. The rest is as on a standalone node. */
    private BrokerServer broker() {
        Inside.Answers standalone = Inside.brokerAnswers(peer, config, this);
        Replicas replicas = new Replicas(peer, config, probe, this);
        return Inside.substitute(BrokerServer.class, (name, args) -> switch (name) {
            case "brokerState" -> state;
            case "clusterId" -> shared.clusterId();
            case "metrics" -> metrics();
            case "sharedServer" -> sharedServer();
            case "metadataCache" -> MetadataView.of(probe);
            case "dataPlaneRequestProcessor" -> apis();
            case "logManager" -> replicas.logManager();
            case "replicaManager" -> replicas.replicaManager();
            case "remoteLogManagerOpt" -> Option.apply(peer.isTiered() ? Store.current().manager(peer, probe) : null);
            default -> standalone.answer(name, args);
        });
    }

    private SharedServer sharedServer() {
        MetadataLoader loader = Inside.substitute(MetadataLoader.class, (name, args) ->
            name.equals("lastAppliedOffset") ? probe.metric("kafka_server_broker_metadata_metrics_last_applied_record_offset") : null);
        return Inside.substitute(SharedServer.class, (name, args) -> switch (name) {
            case "metaPropsEnsemble" -> shared.metaPropsEnsemble();
            case "loader" -> loader;
            default -> null;
        });
    }

    /** Only the gauge by which a test sees that a group coordinator has moved. */
    private Metrics metrics() {
        Metrics metrics = new Metrics();
        Gauge<Long> active = (settings, now) -> probe.metric("kafka_server_group_coordinator_metrics_num_partitions{state=\"active\"}");
        metrics.addMetric(metrics.metricName("num-partitions", "group-coordinator-metrics", Map.of("state", "active")), active);
        return metrics;
    }

    private KafkaApis apis() {
        Inside.Answers standalone = Inside.apisAnswers(peer, config);
        return Inside.substitute(KafkaApis.class, (name, args) -> switch (name) {
            case "brokerId" -> peer.id;
            case "metadataCache" -> MetadataView.of(probe);
            default -> standalone.answer(name, args);
        });
    }

    @Override
    public synchronized void startup() {
        if (ended) return;
        peer.start();
        state = BrokerState.RUNNING;
    }

    @Override
    public synchronized void shutdown() {
        if (!running()) return;
        if (peer.running()) probe.remember();
        // A Java broker stays in this state after it has stopped.
        state = BrokerState.SHUTTING_DOWN;
        peer.stop();
    }

    @Override
    public boolean running() {
        return state == BrokerState.RUNNING;
    }

    private synchronized void kill() {
        ended = true;
        state = BrokerState.SHUTTING_DOWN;
        peer.kill();
        peer.end();
    }
}
