package org.fencepost.apache;

import static net.bytebuddy.matcher.ElementMatchers.isConstructor;
import static net.bytebuddy.matcher.ElementMatchers.is;

import java.io.File;
import net.bytebuddy.asm.MemberSubstitution;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.apache.kafka.common.test.TestKitNodes;

/** Patches Streams' EmbeddedKafkaCluster so that it gets its brokers from {@link Embedded}. The tests are unchanged. */
public final class StreamsPatches {
    private StreamsPatches() {}

    /** Writes the patched classes to the directory `args[0]`. They go before Kafka's jars on the class path. */
    public static void main(String[] args) throws Exception {
        ClusterPatches.main(args);
        var calls = MemberSubstitution.relaxed()
            .method(is(TestKitNodes.Builder.class.getMethod("setCombined", boolean.class)))
            .replaceWith(Embedded.class.getMethod("separate", TestKitNodes.Builder.class, boolean.class))
            .method(is(KafkaClusterTestKit.Builder.class.getMethod("build")))
            .replaceWith(Embedded.class.getMethod("build", KafkaClusterTestKit.Builder.class));
        Patches.patch("org.apache.kafka.streams.integration.utils.EmbeddedKafkaCluster").visit(calls.on(isConstructor())).make().saveIn(new File(args[0]));
    }
}
