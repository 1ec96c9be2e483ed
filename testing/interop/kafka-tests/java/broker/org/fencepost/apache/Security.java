package org.fencepost.apache;

import java.io.File;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import org.apache.kafka.common.network.ListenerName;

/** Translates the security settings that only a JVM understands: JAAS files, JKS stores and small plugins of the tests. */
final class Security {
    static final String AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    static final String PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule";
    static final String OAUTHBEARER = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
    private static final String SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule";
    private static final Map<String, String> MODULES = Map.of("PLAIN", PLAIN, "OAUTHBEARER", OAUTHBEARER, "SCRAM-SHA-256", SCRAM, "SCRAM-SHA-512", SCRAM);
    /** Plugin classes, and the settings that have the same effect in their tests. */
    private static final Map<String, Map<String, String>> EQUIVALENTS = Map.of(
        "kafka.api.SslEndToEndAuthorizationTest$TestPrincipalBuilder",
        Map.of("ssl.principal.mapping.rules", "RULE:^O=A server,CN=.*$/server/,RULE:^O=A .*,CN=super-user$/server/,DEFAULT"),
        "kafka.api.SslAdminIntegrationTest$TestPrincipalBuilder",
        Map.of("ssl.principal.mapping.rules", "RULE:^O=A .*,CN=super-user$/server/,RULE:^O=A .*,CN=client$/client/,RULE:^.+$/ANONYMOUS/"),
        "kafka.api.SslAdminIntegrationTest$TestableStandardAuthorizer",
        Map.of("authorizer.class.name", AUTHORIZER),
        "kafka.server.AlterCredentialsTest$TestStandardAuthorizer",
        Map.of("authorizer.class.name", AUTHORIZER, "super.users", "User:ANONYMOUS"));

    private Security() {}

    static boolean hasAuthorizer(Map<String, String> properties) {
        return AUTHORIZER.equals(properties.get("authorizer.class.name"));
    }

    /** Replaces plugins and stores in `properties`. */
    static void translate(Map<String, String> properties) {
        EQUIVALENTS.forEach((plugin, settings) -> {
            if (properties.values().remove(plugin)) properties.putAll(settings);
        });
        for (String key : List.copyOf(properties.keySet())) {
            if (!key.matches(".*ssl\\.(key|trust)store\\.location")) continue;
            String store = key.substring(0, key.length() - "location".length());
            if (!properties.getOrDefault(store + "type", "JKS").equals("JKS")) continue;
            String password = properties.get(store + "password");
            String keyPassword = properties.getOrDefault(store.replace("keystore", "key") + "password", password);
            properties.put(key, Peer.get(() -> pkcs12(new File(properties.get(key)), password.toCharArray(), keyPassword.toCharArray())).toString());
            properties.put(store + "type", "PKCS12");
        }
    }

    private static Path pkcs12(File file, char[] password, char[] keyPassword) throws Exception {
        KeyStore from = KeyStore.getInstance(file, password), to = KeyStore.getInstance("PKCS12");
        to.load(null, null);
        for (String alias : Collections.list(from.aliases())) {
            var protection = from.isKeyEntry(alias) ? new KeyStore.PasswordProtection(keyPassword) : null;
            to.setEntry(alias, from.getEntry(alias, protection), protection);
        }
        Path path = Files.createTempFile("store", ".p12");
        try (OutputStream out = Files.newOutputStream(path)) {
            to.store(out, password);
        }
        return path;
    }

    /** Copies the server section of the JVM's JAAS file to the listener's `sasl.jaas.config` keys, where these are not set. */
    static void copyJaas(ListenerName listener, Map<String, String> properties) {
        String shared = properties.getOrDefault("sasl.enabled.mechanisms", "GSSAPI");
        for (String mechanism : properties.getOrDefault(listener.configPrefix() + "sasl.enabled.mechanisms", shared).split(",")) {
            String module = MODULES.get(mechanism);
            if (module == null) throw new Unsupported(Unsupported.SECURITY, mechanism);
            properties.computeIfAbsent(listener.saslMechanismConfigPrefix(mechanism) + "sasl.jaas.config", key -> {
                AppConfigurationEntry[] entries = Configuration.getConfiguration().getAppConfigurationEntry("KafkaServer");
                // A standalone node in place of Kafka's kit has no JAAS file. SCRAM takes no options from it.
                if (entries == null) return module.equals(SCRAM) ? jaas(module, Map.of()) : null;
                for (AppConfigurationEntry entry : entries) {
                    if (entry.getLoginModuleName().equals(module)) return jaas(module, entry.getOptions());
                }
                return null;
            });
        }
    }

    static String jaas(String module, Map<String, ?> options) {
        return options.entrySet().stream().map(option -> option.getKey() + "=\"" + option.getValue() + "\"")
            .collect(Collectors.joining(" ", module + " required ", ";"));
    }
}
