import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import org.apache.kafka.tools.consumer.group.ConsumerGroupCommand;

/** Runs Kafka's consumer-groups tool in one process, once per input line of arguments. Each output is preceded by "$ " and the command. */
public final class GroupsTool {
    public static void main(String[] arguments) throws Exception {
        System.setErr(System.out);
        PrintStream out = System.out;
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String command = commands.readLine(); command != null; command = commands.readLine()) {
            out.println("$ " + command);
            ConsumerGroupCommand.main(("--bootstrap-server " + arguments[0] + " " + command).split(" "));
            out.flush();
        }
    }
}
