package org.fencepost.apache;

import java.io.File;
import java.util.List;
import java.util.Optional;
import kafka.cluster.Partition;
import kafka.server.KafkaConfig;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.requests.MetadataResponse.PartitionMetadata;
import org.apache.kafka.storage.internals.log.ProducerStateManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.jdk.javaapi.OptionConverters;

/** The logs and partitions of one broker of a cluster. It has a replica if DescribeLogDirs lists it, and the offsets are its metrics. */
record Replicas(int brokerId, KafkaConfig config, Probe probe, Inside.Life life) {
    Object logManager() {
        List<File> directories = config.logDirs().stream().map(path -> new File(path).getAbsoluteFile()).toList();
        return Release.logManager((name, args) -> switch (name) {
            case "getLog" -> args.length > 1 && (Boolean) args[1] ? null : log((TopicPartition) args[0]);
            case "liveLogDirs" -> directories;
            default -> null;
        });
    }

    ReplicaManager replicaManager() {
        return Inside.substitute(ReplicaManager.class, (name, args) -> switch (name) {
            case "onlinePartition" -> partition((TopicPartition) args[0]);
            case "localLog" -> log((TopicPartition) args[0]);
            case "logManager" -> logManager();
            case "metadataCache" -> MetadataView.of(probe);
            default -> null;
        });
    }

    private Option<UnifiedLog> log(TopicPartition tp) {
        ProducerStateManager producers = Inside.substitute(ProducerStateManager.class, (name, args) ->
            name.equals("activeProducers") ? probe.producers(tp) : null);
        return OptionConverters.toScala(probe.logDir(tp).map(directory -> Inside.substitute(UnifiedLog.class, (name, args) -> switch (name) {
            case "dir" -> new File(directory, tp.toString());
            case "logStartOffset" -> probe.metric("kafka_log_log_logstartoffset", tp);
            case "logEndOffset" -> probe.metric("kafka_log_log_logendoffset", tp);
            case "highWatermark" -> probe.metric("fencepost_partition_high_watermark", tp);
            case "producerStateManager" -> producers;
            default -> null;
        })));
    }

    private Option<Partition> partition(TopicPartition tp) {
        Option<UnifiedLog> log = log(tp);
        if (log.isEmpty()) return Option.empty();
        Optional<PartitionMetadata> state = MetadataView.partition(probe.metadata(), tp.topic(), tp.partition());
        Optional<Integer> leader = state.flatMap(found -> found.leaderId);
        boolean leads = life.running() && leader.equals(Optional.of(brokerId));
        return Option.apply(Inside.substitute(Partition.class, (name, args) -> switch (name) {
            case "log" -> log;
            case "isLeader" -> leads;
            case "leaderLogIfLocal" -> leads ? log : Option.empty();
            case "leaderIdIfLocal" -> leads ? Option.apply(brokerId) : Option.empty();
            case "leaderReplicaIdOpt" -> OptionConverters.toScala(leader);
            case "getLeaderEpoch" -> state.flatMap(found -> found.leaderEpoch).orElseThrow();
            default -> null;
        }));
    }
}
