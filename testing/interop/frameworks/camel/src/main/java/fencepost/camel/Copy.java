package fencepost.camel;

import org.apache.camel.builder.RouteBuilder;
import org.apache.camel.impl.DefaultCamelContext;

/** Copies {@code input} to {@code output} slowly. Camel gives each record a transaction, and commits the offsets outside it after each batch. */
public final class Copy {
    public static void main(String[] arguments) throws Exception {
        String brokers = "?brokers=" + arguments[0];
        DefaultCamelContext context = new DefaultCamelContext();
        RouteBuilder.addRoutes(context, routes -> routes
            .from("kafka:input" + brokers + "&groupId=route&autoOffsetReset=earliest&isolationLevel=read_committed&maxPollRecords=5")
            .process(exchange -> Thread.sleep(3_000))
            .to("kafka:output" + brokers + "&additionalProperties.transactional.id=route"));
        context.start();
        Thread.currentThread().join();
    }
}
