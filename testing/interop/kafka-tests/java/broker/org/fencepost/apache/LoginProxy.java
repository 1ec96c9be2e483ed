package org.fencepost.apache;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.Base64;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslAuthenticateResponse;
import org.apache.kafka.common.requests.SaslHandshakeRequest;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.server.IntegrationTestUtils;

/**
 * Replaces a Java principal builder on a plaintext listener. For each connection it asks the test's builder for the principal, logs in
 * to the broker under that name, and then only copies bytes. It uses unsecured OAUTHBEARER tokens, which need no list of users.
 */
final class LoginProxy implements AutoCloseable {
    /** The settings of the listener behind the proxy. */
    static final Map<String, String> SETTINGS = Map.of(
        "sasl.enabled.mechanisms", "OAUTHBEARER",
        "oauthbearer.sasl.jaas.config", Security.jaas(Security.OAUTHBEARER, Map.of("unsecuredLoginStringClaim_sub", "broker")),
        "oauthbearer.connections.max.reauth.ms", "0");
    private static final int TOKEN_LIFETIME_S = 3600;

    private final String listener;
    private final ServerSocket front;
    private final int brokerPort;
    private final KafkaPrincipalBuilder builder;
    private final Queue<Thread> threads = new ConcurrentLinkedQueue<>();

    LoginProxy(String listener, int port, int brokerPort, KafkaPrincipalBuilder builder) throws IOException {
        this.listener = listener;
        this.brokerPort = brokerPort;
        this.builder = builder;
        front = new ServerSocket(port, 0, InetAddress.getLoopbackAddress());
        spawn(this::accept);
    }

    private void spawn(Runnable work) {
        Thread thread = new Thread(work, "login-proxy");
        thread.setDaemon(true);
        thread.start();
        threads.add(thread);
    }

    private void accept() {
        try {
            while (true) {
                Socket client = front.accept();
                spawn(() -> serve(client));
            }
        } catch (IOException closed) {
            // The test has ended.
        }
    }

    private void serve(Socket client) {
        try (client; Socket broker = new Socket(InetAddress.getLoopbackAddress(), brokerPort)) {
            client.setTcpNoDelay(true);
            broker.setTcpNoDelay(true);
            logIn(broker, Acls.userName(builder.build(new PlaintextAuthenticationContext(client.getInetAddress(), listener))));
            spawn(() -> copy(client, broker));
            copy(broker, client);
        } catch (IOException down) {
            // The client sees a closed connection.
        }
    }

    private static void copy(Socket from, Socket to) {
        try (to) {
            from.getInputStream().transferTo(to.getOutputStream());
        } catch (IOException closed) {
            // Closing `to` ends the other direction too.
        }
    }

    private static void logIn(Socket broker, String user) throws IOException {
        String claims = "{\"sub\":\"%s\",\"exp\":%d}".formatted(user, System.currentTimeMillis() / 1000 + TOKEN_LIFETIME_S);
        byte[] message = ("n,,\1auth=Bearer " + base64("{\"alg\":\"none\"}") + "." + base64(claims) + ".\1\1").getBytes(UTF_8);
        IntegrationTestUtils.sendAndReceive(new SaslHandshakeRequest.Builder(new SaslHandshakeRequestData().setMechanism("OAUTHBEARER")).build(), broker);
        SaslAuthenticateResponse response =
            IntegrationTestUtils.sendAndReceive(new SaslAuthenticateRequest.Builder(new SaslAuthenticateRequestData().setAuthBytes(message)).build(), broker);
        if (response.error() != Errors.NONE || response.saslAuthBytes().length > 0) throw new IllegalStateException("login refused: " + user);
    }

    private static String base64(String text) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(text.getBytes(UTF_8));
    }

    /** Call it after the broker has ended. It waits for the threads, because Kafka's kit fails a test that leaves one behind. */
    @Override
    public void close() throws IOException, InterruptedException {
        front.close();
        for (Thread thread = threads.poll(); thread != null; thread = threads.poll()) thread.join(5000);
    }
}
