package org.fencepost.apache;

import java.util.List;
import java.util.Optional;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.requests.DescribeConfigsResponse.ConfigSource;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.common.requests.MetadataResponse.PartitionMetadata;
import org.apache.kafka.common.requests.MetadataResponse.TopicMetadata;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.LeaderAndIsr;

/** The metadata cache of one broker of a cluster, as its Metadata responses show it. */
final class MetadataView {
    private MetadataView() {}

    static KRaftMetadataCache of(Probe probe) {
        return Inside.substitute(KRaftMetadataCache.class, (name, args) -> name.equals("topicConfig")
            ? topicConfig(probe, (String) args[0]) : answer(probe.metadata(), name, args));
    }

    static Optional<PartitionMetadata> partition(MetadataResponse metadata, Object topic, Object index) {
        return topic(metadata, topic).stream().flatMap(found -> found.partitionMetadata().stream()).filter(p -> index.equals(p.partition())).findFirst();
    }

    private static Object answer(MetadataResponse metadata, String name, Object[] args) {
        return switch (name) {
            case "getAllTopics" -> metadata.topicMetadata().stream().map(TopicMetadata::topic).collect(Collectors.toSet());
            case "hasAliveBroker" -> metadata.brokersById().containsKey(args[0]);
            case "getAliveBrokerNodes" -> metadata.brokers().stream().toList();
            case "getTopicId" -> topic(metadata, args[0]).map(TopicMetadata::topicId).orElse(Uuid.ZERO_UUID);
            case "numPartitions" -> topic(metadata, args[0]).map(found -> found.partitionMetadata().size());
            case "contains" -> (args[0] instanceof TopicPartition tp ? partition(metadata, tp.topic(), tp.partition()) : topic(metadata, args[0])).isPresent();
            case "getLeaderAndIsr" -> partition(metadata, args[0], args[1]).map(MetadataView::leaderAndIsr);
            case "getPartitionLeaderEndpoint" -> partition(metadata, args[0], args[1]).flatMap(p -> p.leaderId).map(metadata.brokersById()::get);
            default -> null;
        };
    }

    private static Optional<TopicMetadata> topic(MetadataResponse metadata, Object name) {
        return metadata.topicMetadata().stream().filter(topic -> topic.topic().equals(name)).findFirst();
    }

    private static LeaderAndIsr leaderAndIsr(PartitionMetadata partition) {
        return new LeaderAndIsr(partition.leaderId.orElse(LeaderAndIsr.NO_LEADER), partition.inSyncReplicaIds);
    }

    private static Properties topicConfig(Probe probe, String topic) {
        Properties set = new Properties();
        set.putAll(probe.settings(new ConfigResource(ConfigResource.Type.TOPIC, topic), List.of(ConfigSource.TOPIC_CONFIG)));
        return set;
    }
}
