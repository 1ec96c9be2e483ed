package org.fencepost.apache;

import java.util.Map;
import java.util.Optional;
import org.apache.kafka.server.common.FinalizedFeatures;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.server.quota.ControllerMutationQuotaManager;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;
import org.apache.kafka.server.quota.ReplicationQuotaManager;
import org.apache.kafka.storage.internals.log.LogManager;
import scala.Option;
import scala.jdk.javaapi.OptionConverters;

/** The types of Kafka 4.4.0 that differ between the releases. */
final class Release {
    private Release() {}

    /** `answers` gives a Scala option for `getLog`, and a Java list for `liveLogDirs`. */
    static LogManager logManager(Inside.Answers answers) {
        return Inside.substitute(LogManager.class, (name, args) -> {
            Object answer = answers.answer(name, args);
            return answer instanceof Option<?> option ? OptionConverters.toJava(option) : answer;
        });
    }

    static QuotaManagers quotaManagers(ControllerMutationQuotaManager mutations) {
        var replication = Inside.substitute(ReplicationQuotaManager.class, (name, args) -> null);
        return new QuotaManagers(null, null, null, mutations, replication, replication, replication, Optional.empty());
    }

    static FinalizedFeatures features(MetadataVersion version, Map<String, Short> levels, long epoch) {
        return FinalizedFeatures.of(version, levels, epoch);
    }

    static Map<String, String> topicConfigs(Map<String, String> settings) {
        return settings;
    }
}
