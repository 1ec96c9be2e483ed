package fencepost.interop;

import java.io.IOException;
import java.io.InputStream;
import java.net.HttpURLConnection;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.List;

/** A {@code fencepost dev} process for one test. The executable is $FENCEPOST, or {@code fencepost} on the PATH. */
final class DevBroker implements AutoCloseable {
    final String bootstrap;
    private final String admin;
    private final Process process;

    DevBroker(String... options) throws IOException {
        var command = new ProcessBuilder(System.getenv().getOrDefault("FENCEPOST", "fencepost"), "dev", "--port", "0", "--exit-with-stdin");
        command.command().addAll(List.of(options));
        process = command.redirectError(ProcessBuilder.Redirect.INHERIT).start();
        String[] ready = process.inputReader().readLine().split(" ");
        bootstrap = ready[2];
        admin = ready[3];
    }

    String call(String method, String path) throws IOException {
        var request = (HttpURLConnection) URI.create(admin + "/v1/dev/" + path).toURL().openConnection();
        request.setRequestMethod(method);
        try (InputStream body = request.getInputStream()) {
            return new String(body.readAllBytes(), StandardCharsets.UTF_8);
        }
    }

    @Override
    public void close() {
        process.destroy();
    }
}
