import java.util.TreeMap;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.server.common.Feature;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.server.metrics.ClientMetricsConfigs;
import org.apache.kafka.storage.internals.log.LogConfig;

/** Prints the error codes, configuration keys and feature levels of the Kafka jars on the class path. Each line is a name, a tab and a description. */
public final class DumpTables {
    public static void main(String[] arguments) {
        for (Errors error : Errors.values()) {
            String retriable = error.exception() instanceof RetriableException ? " retriable" : "";
            row("error " + error.code(), error.name() + retriable + " \"" + (error == Errors.NONE ? "" : error.message()) + "\"");
        }
        keys("broker", KafkaConfig.configDef());
        keys("topic", LogConfig.configDefCopy());
        keys("group", GroupConfig.CONFIG_DEF);
        keys("client_metrics", ClientMetricsConfigs.configDef());
        for (MetadataVersion level : MetadataVersion.VERSIONS) {
            if (level.isProduction()) {
                row("metadata.version " + level.featureLevel(), level.version() + (level.didMetadataChange() ? " with changed records" : ""));
            }
        }
        for (Feature feature : Feature.PRODUCTION_FEATURES) {
            row("feature " + feature.featureName(), "levels " + feature.minimumProduction() + "-" + feature.latestProduction());
        }
    }

    private static void keys(String scope, ConfigDef definition) {
        new TreeMap<>(definition.configKeys()).forEach((name, key) -> {
            String value = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
            row(scope + " key " + name, key.type.name().toLowerCase() + (value == null ? " without a default" : " \"" + value + "\""));
        });
    }

    private static void row(String name, String description) {
        System.out.println(name + "\t" + description);
    }
}
