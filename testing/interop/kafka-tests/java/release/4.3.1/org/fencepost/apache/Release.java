package org.fencepost.apache;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import kafka.log.LogManager;
import kafka.server.QuotaFactory.QuotaManagers;
import kafka.server.ReplicationQuotaManager;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.common.FinalizedFeatures;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.server.quota.ControllerMutationQuotaManager;
import scala.jdk.javaapi.CollectionConverters;

/** The types of Kafka 4.3.1 that differ between the releases. */
final class Release {
    private Release() {}

    /** `answers` gives a Scala option for `getLog`, and a Java list for `liveLogDirs`. */
    static LogManager logManager(Inside.Answers answers) {
        return Inside.substitute(LogManager.class, (name, args) -> {
            if (name.equals("getLog$default$2")) return false;
            Object answer = answers.answer(name, args);
            return answer instanceof List<?> list ? CollectionConverters.asScala(list) : answer;
        });
    }

    static QuotaManagers quotaManagers(ControllerMutationQuotaManager mutations) {
        var replication = Inside.substitute(ReplicationQuotaManager.class, (name, args) -> null);
        return new QuotaManagers(null, null, null, mutations, replication, replication, replication, Optional.empty());
    }

    static FinalizedFeatures features(MetadataVersion version, Map<String, Short> levels, long epoch) {
        return new FinalizedFeatures(version, levels, epoch);
    }

    static Properties topicConfigs(Map<String, String> settings) {
        return Utils.mkProperties(settings);
    }
}
