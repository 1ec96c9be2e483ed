package org.fencepost.apache;

import java.io.File;
import java.io.IOException;
import java.util.List;
import java.util.Optional;
import kafka.cluster.Partition;
import kafka.server.KafkaConfig;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.requests.MetadataResponse.PartitionMetadata;
import org.apache.kafka.storage.internals.checkpoint.LeaderEpochCheckpointFile;
import org.apache.kafka.storage.internals.epoch.LeaderEpochFileCache;
import org.apache.kafka.storage.internals.log.ProducerStateManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.jdk.javaapi.OptionConverters;

/** The logs and partitions of one broker of a cluster. It has a replica if DescribeLogDirs lists it, and the offsets are its metrics. */
record Replicas(Peer peer, KafkaConfig config, Probe probe, Inside.Life life) {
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
        if (peer.isTiered()) return Option.apply(tieredLog(tp));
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

    /** It does not ask whether the broker has the replica, because {@link Tiering#starts} must be quick. */
    private UnifiedLog tieredLog(TopicPartition tp) {
        Inside.Answers starts = Tiering.starts(peer, tp);
        return Inside.substitute(UnifiedLog.class, (name, args) -> name.equals("leaderEpochCache") ? leaderEpochs(tp) : starts.answer(name, args));
    }

    /** Fencepost's file has Kafka's format. Reading it needs neither a scheduler nor a channel for failures. */
    private LeaderEpochFileCache leaderEpochs(TopicPartition tp) throws IOException {
        File directory = new File(probe.logDir(tp).orElseThrow(), tp.toString());
        return new LeaderEpochFileCache(tp, new LeaderEpochCheckpointFile(LeaderEpochCheckpointFile.newFile(directory), null), null);
    }

    private Option<Partition> partition(TopicPartition tp) {
        Option<UnifiedLog> log = log(tp);
        if (log.isEmpty()) return Option.empty();
        Optional<PartitionMetadata> state = MetadataView.partition(probe.metadata(), tp.topic(), tp.partition());
        Optional<Integer> leader = state.flatMap(found -> found.leaderId);
        boolean leads = life.running() && leader.equals(Optional.of(peer.id));
        return Option.apply(Inside.substitute(Partition.class, (name, args) -> switch (name) {
            case "log" -> log;
            case "isLeader" -> leads;
            case "leaderLogIfLocal" -> leads ? log : Option.empty();
            case "leaderIdIfLocal" -> leads ? Option.apply(peer.id) : Option.empty();
            case "leaderReplicaIdOpt" -> OptionConverters.toScala(leader);
            case "getLeaderEpoch" -> state.flatMap(found -> found.leaderEpoch).orElseThrow();
            default -> null;
        }));
    }
}
