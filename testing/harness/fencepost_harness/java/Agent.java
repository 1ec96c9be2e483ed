import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.slf4j.LoggerFactory;

/** Runs Kafka's tools and the load in one JVM. Each line of stdin is a request in JSON, and gets one line of JSON on stdout. */
final class Agent {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final ByteArrayOutputStream OUTPUT = new ByteArrayOutputStream();
    private static final Map<String, Load> LOADS = new HashMap<>();
    /** The status and output of the current tool when it first tried to exit. Some tools catch the error that stops them. */
    private static List<Object> exited;

    private Agent() {
    }

    public static void main(String[] arguments) throws Exception {
        // The logger keeps the real stderr, because it is created first.
        LoggerFactory.getLogger(Agent.class);
        PrintStream responses = System.out;
        System.setOut(new PrintStream(OUTPUT, true, StandardCharsets.UTF_8));
        System.setErr(System.out);
        trapExit();
        // A tool that calls System.exit itself cannot be trapped. Its output is sent, and its status is that of the process.
        Runtime.getRuntime().addShutdownHook(new Thread(() -> responses.println(
            JSON.createObjectNode().put("exited", OUTPUT.toString(StandardCharsets.UTF_8)))));
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            try {
                responses.println(JSON.writeValueAsString(Map.of("result", handle(JSON.readTree(line)))));
            } catch (Exception e) {
                responses.println(JSON.writeValueAsString(Map.of("error", e + ", caused by " + e.getCause())));
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static Object handle(JsonNode request) throws Exception {
        String name = request.get("name").asText();
        return switch (request.get("verb").asText()) {
            case "tool" -> tool(name, JSON.treeToValue(request.get("arguments"), String[].class));
            case "stdout" -> stdout(name, JSON.treeToValue(request.get("arguments"), String[].class), request.get("stdin").asText());
            case "start" -> LOADS.put(name, new Load(name, JSON.treeToValue(request.get("plan"), Load.Plan.class))) == null;
            case "progress" -> LOADS.get(name).progress();
            case "finish" -> LOADS.remove(name).finish();
            default -> throw new IllegalArgumentException(request.toString());
        };
    }

    private static List<Object> tool(String name, String[] arguments) throws Exception {
        OUTPUT.reset();
        exited = null;
        try {
            Class.forName(name).getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (InvocationTargetException e) {
            System.err.println(e.getCause());
            exit(1);
        }
        exit(0);
        return exited;
    }

    /** Runs a tool with this input, and leaves out what it prints on stderr. */
    private static List<Object> stdout(String name, String[] arguments, String input) throws Exception {
        System.setIn(new ByteArrayInputStream(input.getBytes(StandardCharsets.UTF_8)));
        System.setErr(new PrintStream(OutputStream.nullOutputStream()));
        try {
            return tool(name, arguments);
        } finally {
            System.setErr(System.out);
        }
    }

    private static void exit(Object status) {
        if (exited == null) {
            exited = List.of(status, OUTPUT.toString(StandardCharsets.UTF_8));
        }
    }

    /** Uses reflection, because the class has moved between releases. */
    private static void trapExit() throws Exception {
        Class<?> exit;
        try {
            exit = Class.forName("org.apache.kafka.common.utils.internals.Exit");
        } catch (ClassNotFoundException e) {
            exit = Class.forName("org.apache.kafka.common.utils.Exit");
        }
        Class<?> procedure = Class.forName(exit.getName() + "$Procedure");
        Object trap = Proxy.newProxyInstance(exit.getClassLoader(), new Class<?>[] {procedure}, (proxy, method, values) -> {
            exit(values[0]);
            throw new Error("the tool exits");
        });
        exit.getMethod("setExitProcedure", procedure).invoke(null, trap);
        // Shutdown hooks are dropped, because those of earlier tools would print into the output of the tool that ends the JVM.
        Class<?> adder = Class.forName(exit.getName() + "$ShutdownHookAdder");
        Object dropper = Proxy.newProxyInstance(exit.getClassLoader(), new Class<?>[] {adder}, (proxy, method, values) -> null);
        exit.getMethod("setShutdownHookAdder", adder).invoke(null, dropper);
    }
}
