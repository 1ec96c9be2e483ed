package org.fencepost.apache;

import static net.bytebuddy.matcher.ElementMatchers.named;

import java.io.File;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.asm.MemberSubstitution;
import net.bytebuddy.implementation.MethodDelegation;
import net.bytebuddy.implementation.StubMethod;
import net.bytebuddy.implementation.bind.annotation.Argument;
import net.bytebuddy.implementation.bind.annotation.FieldValue;

/** Patches the kit of Kafka's tiering tests, so that they watch a {@link Store}. It drops the two checks that concern only Kafka's plugins. */
public final class TieringPatches {
    private static final String PLUGIN = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage";
    private static final String ACTIONS = "org.apache.kafka.tiered.storage.actions.";

    private TieringPatches() {}

    static void write(File out) throws Exception {
        Patches.patch(PLUGIN).visit(Advice.to(Look.class).on(named("traverse"))).make().saveIn(out);
        Patches.patch(PLUGIN + "Condition$InternalListener").method(named("awaitEvent")).intercept(MethodDelegation.to(Wait.class)).make().saveIn(out);
        var anyCount = MemberSubstitution.strict().method(named("count")).replaceWith(TieringPatches.class.getMethod("anyCount", Object.class));
        Patches.patch(ACTIONS + "ConsumeAction").visit(anyCount.on(named("doExecute"))).make().saveIn(out);
        // It checks that the test's topic uses every partition of `__remote_log_metadata`, which Fencepost does not have.
        Patches.patch(ACTIONS + "ExpectUserTopicMappedToMetadataPartitionsAction")
            .method(named("doExecute")).intercept(StubMethod.INSTANCE).make().saveIn(out);
    }

    /** The kit's value for any number of reads from the store. Kafka reads once for each fetch, but Fencepost has a cache and reads ahead. */
    public static int anyCount(Object expected) {
        return -1;
    }

    public static final class Look {
        @Advice.OnMethodEnter
        public static void enter() throws Exception {
            Store.refresh();
        }
    }

    public static final class Wait {
        private static final long POLL_MS = 50;

        public static boolean await(@FieldValue("latch") CountDownLatch events, @Argument(0) long timeout, @Argument(1) TimeUnit unit) throws Exception {
            long end = System.nanoTime() + unit.toNanos(timeout);
            do {
                Store.refresh();
                if (events.await(POLL_MS, TimeUnit.MILLISECONDS)) return true;
            } while (System.nanoTime() < end);
            return false;
        }
    }
}
