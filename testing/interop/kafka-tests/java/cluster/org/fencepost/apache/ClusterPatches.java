package org.fencepost.apache;

import static net.bytebuddy.matcher.ElementMatchers.isConstructor;
import static net.bytebuddy.matcher.ElementMatchers.isDeclaredBy;
import static net.bytebuddy.matcher.ElementMatchers.named;

import java.io.File;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import kafka.server.BrokerServer;
import kafka.server.SharedServer;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.asm.AsmVisitorWrapper;
import net.bytebuddy.asm.MemberSubstitution;
import org.apache.kafka.server.common.MetadataVersion;

/** Patches Kafka's two test kits so that they get a {@link Member} for each broker. They still format the directories and run the controllers. */
public final class ClusterPatches {
    private static final String KIT = "org.apache.kafka.common.test.KafkaClusterTestKit";

    private ClusterPatches() {}

    /** Writes the patched classes to the directory `args[0]`. They go before Kafka's jars on the class path. */
    public static void main(String[] args) throws Exception {
        File out = new File(args[0]);
        var members = MemberSubstitution.relaxed().constructor(isDeclaredBy(BrokerServer.class))
            .replaceWith(Member.class.getMethod("create", SharedServer.class));
        patch(out, "kafka.server.KRaftQuorumImplementation", members.on(named("createBroker")));
        patch(out, KIT + "$Builder", members.on(named("build")));
        patch(out, "kafka.integration.KafkaServerTestHarness", Advice.to(End.class).on(named("tearDown")));
        patch(out, "kafka.server.QuorumTestHarness", Advice.to(Released.class).on(named("metadataVersion")));
        patch(out, "org.apache.kafka.common.test.api.ClusterConfig", Advice.to(Released.class).on(named("metadataVersion")));
        patch(out, KIT, Advice.to(End.class).on(named("close")));
        patch(out, "org.apache.kafka.common.test.junit.RaftClusterInvocationContext$RaftClusterInstance", Advice.to(Isolate.class).on(isConstructor()));
        patch(out, "org.apache.kafka.server.ServerSocketFactory$KafkaServerSocketFactory", Advice.to(Loopback.class).on(named("openServerSocket")));
        TieringPatches.write(out);
    }

    private static void patch(File out, String name, AsmVisitorWrapper change) throws Exception {
        Patches.patch(name).visit(change).make().saveIn(out);
    }

    /** A controlled shutdown of every broker would take longer than most tests. */
    public static final class End {
        @Advice.OnMethodEnter
        public static void enter() {
            Member.killAll();
        }
    }

    /** A Java controller and a Fencepost broker cannot be one node, so a test that asks for combined nodes gets separate ones. */
    public static final class Isolate {
        @Advice.OnMethodEnter
        public static void enter(@Advice.Argument(value = 1, readOnly = false) boolean combined) {
            combined = false;
        }
    }

    /** The kits of 4.4.0 would format with 4.5-IV0, which no release of Kafka calls stable and Fencepost refuses. */
    public static final class Released {
        /** 4.4-IV2. */
        private static final short LEVEL_MAX = 33;

        @Advice.OnMethodExit
        public static void exit(@Advice.Return(readOnly = false) MetadataVersion version) {
            if (version.featureLevel() > LEVEL_MAX) version = MetadataVersion.fromFeatureLevel(LEVEL_MAX);
        }
    }

    /** The kit would let its controllers listen on all interfaces. */
    public static final class Loopback {
        @Advice.OnMethodEnter
        public static void enter(@Advice.Argument(value = 1, readOnly = false) InetSocketAddress address) {
            address = new InetSocketAddress(InetAddress.getLoopbackAddress(), address.getPort());
        }
    }
}
