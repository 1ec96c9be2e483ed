package org.fencepost.apache;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.Socket;
import java.net.URI;
import java.net.URLConnection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsRequestData.DescribeConfigsResource;
import org.apache.kafka.common.message.DescribeLogDirsRequestData;
import org.apache.kafka.common.message.DescribeProducersRequestData;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.DescribeConfigsRequest;
import org.apache.kafka.common.requests.DescribeConfigsResponse;
import org.apache.kafka.common.requests.DescribeConfigsResponse.ConfigSource;
import org.apache.kafka.common.requests.DescribeLogDirsRequest;
import org.apache.kafka.common.requests.DescribeLogDirsResponse;
import org.apache.kafka.common.requests.DescribeProducersRequest;
import org.apache.kafka.common.requests.DescribeProducersResponse;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.ListOffsetsResponse;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;
import org.apache.kafka.server.IntegrationTestUtils;
import org.apache.kafka.storage.internals.log.ProducerStateEntry;

/**
 * Asks one broker what it knows, by requests and metrics. An admin client would ask whichever broker it likes.
 * Tests also look into a Java broker that has stopped, so a stopped broker's last answers are kept.
 */
final class Probe {
    private static final int TIMEOUT_MS = 30_000;

    private final Peer peer;
    private final int metricsPort;
    private final Map<Class<?>, Object> last = new ConcurrentHashMap<>();

    private interface Question<T> {
        T ask() throws IOException;
    }

    Probe(Peer peer, int metricsPort) {
        this.peer = peer;
        this.metricsPort = metricsPort;
    }

    /** Refreshes the answers that are kept. */
    void remember() {
        metadata();
        logDirs();
        metrics();
    }

    MetadataResponse metadata() {
        return kept(MetadataResponse.class, () -> send(peer, MetadataRequest.Builder.allTopics()));
    }

    /** The log directory of this broker's replica, if it has one. */
    Optional<String> logDir(TopicPartition tp) {
        for (var directory : logDirs().data().results()) {
            boolean here = directory.topics().stream().filter(topic -> topic.name().equals(tp.topic())).flatMap(topic -> topic.partitions().stream())
                .anyMatch(replica -> replica.partitionIndex() == tp.partition() && !replica.isFutureKey());
            if (here) return Optional.of(directory.logDir());
        }
        return Optional.empty();
    }

    long metric(String series) {
        return metrics().lines().filter(line -> line.startsWith(series + " ")).findFirst()
            .map(line -> (long) Double.parseDouble(line.substring(series.length())))
            .orElseThrow(() -> new IllegalStateException("broker " + peer.id + " has no metric " + series));
    }

    long metric(String name, TopicPartition tp) {
        return metric("%s{topic=\"%s\",partition=\"%d\"}".formatted(name, tp.topic(), tp.partition()));
    }

    Map<Long, ProducerStateEntry> producers(TopicPartition tp) {
        var topic = new DescribeProducersRequestData.TopicRequest().setName(tp.topic()).setPartitionIndexes(List.of(tp.partition()));
        var request = new DescribeProducersRequestData();
        request.topics().add(topic);
        DescribeProducersResponse response = Peer.get(() -> send(peer, new DescribeProducersRequest.Builder(request)));
        var partition = response.data().topics().get(0).partitions().get(0);
        Errors.forCode(partition.errorCode()).maybeThrow();
        Map<Long, ProducerStateEntry> all = new HashMap<>();
        for (var one : partition.activeProducers()) {
            OptionalLong start = one.currentTxnStartOffset() < 0 ? OptionalLong.empty() : OptionalLong.of(one.currentTxnStartOffset());
            short epoch = (short) one.producerEpoch();
            all.put(one.producerId(), new ProducerStateEntry(one.producerId(), epoch, one.coordinatorEpoch(), one.lastTimestamp(), start));
        }
        return all;
    }

    /** What ListOffsets answers for `timestamp`, with the replica id that a follower answers too. An error is thrown. */
    static long offset(Peer peer, TopicPartition tp, long timestamp) throws IOException {
        var asked = new ListOffsetsPartition().setPartitionIndex(tp.partition()).setTimestamp(timestamp);
        var request = ListOffsetsRequest.Builder.forReplica(ApiKeys.LIST_OFFSETS.latestVersion(false), ListOffsetsRequest.DEBUGGING_REPLICA_ID);
        ListOffsetsResponse response = send(peer, request.setTargetTimes(List.of(new ListOffsetsTopic().setName(tp.topic()).setPartitions(List.of(asked)))));
        var partition = response.topics().get(0).partitions().get(0);
        Errors.forCode(partition.errorCode()).maybeThrow();
        return partition.offset();
    }

    Map<String, String> dynamicSettings() {
        return settings(new ConfigResource(ConfigResource.Type.BROKER, Integer.toString(peer.id)),
            List.of(ConfigSource.DYNAMIC_BROKER_CONFIG, ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG));
    }

    /** The settings of a resource that come from one of `sources`, without the secret ones. */
    Map<String, String> settings(ConfigResource resource, List<ConfigSource> sources) {
        var asked = new DescribeConfigsResource().setResourceType(resource.type().id()).setResourceName(resource.name()).setConfigurationKeys(null);
        DescribeConfigsResponse response = Peer.get(() ->
            send(peer, new DescribeConfigsRequest.Builder(new DescribeConfigsRequestData().setResources(List.of(asked)))));
        Map<String, String> found = new HashMap<>();
        for (var entry : response.data().results().get(0).configs()) {
            if (entry.value() != null && sources.contains(ConfigSource.forId(entry.configSource()))) found.put(entry.name(), entry.value());
        }
        return found;
    }

    private DescribeLogDirsResponse logDirs() {
        return kept(DescribeLogDirsResponse.class, () -> send(peer, new DescribeLogDirsRequest.Builder(new DescribeLogDirsRequestData().setTopics(null))));
    }

    private String metrics() {
        return kept(String.class, () -> {
            URLConnection connection = URI.create("http://127.0.0.1:" + metricsPort + "/metrics").toURL().openConnection();
            connection.setReadTimeout(TIMEOUT_MS);
            // An idle connection has a thread, and Kafka's kit fails a test that leaves one behind.
            connection.setRequestProperty("Connection", "close");
            try (InputStream body = connection.getInputStream()) {
                return new String(body.readAllBytes(), UTF_8);
            }
        });
    }

    private <T> T kept(Class<T> kind, Question<T> question) {
        try {
            last.put(kind, question.ask());
        } catch (IOException e) {
            if (peer.running() || !last.containsKey(kind)) throw new UncheckedIOException("broker " + peer.id + " does not answer", e);
        }
        return kind.cast(last.get(kind));
    }

    private static <T extends AbstractResponse> T send(Peer peer, AbstractRequest.Builder<?> request) throws IOException {
        try (Socket socket = new Socket(InetAddress.getLoopbackAddress(), peer.listeners.adapterPort())) {
            socket.setSoTimeout(TIMEOUT_MS);
            socket.setTcpNoDelay(true);
            if (peer.listeners.secured()) logIn(socket);
            return IntegrationTestUtils.sendAndReceive(request.build(), socket);
        }
    }

    private static void logIn(Socket socket) throws IOException {
        byte[] login = ("\0" + Listeners.USER + "\0" + Listeners.PASSWORD).getBytes(UTF_8);
        IntegrationTestUtils.sendAndReceive(new SaslHandshakeRequest.Builder(new SaslHandshakeRequestData().setMechanism("PLAIN")).build(), socket);
        IntegrationTestUtils.sendAndReceive(new SaslAuthenticateRequest.Builder(new SaslAuthenticateRequestData().setAuthBytes(login)).build(), socket);
    }
}
