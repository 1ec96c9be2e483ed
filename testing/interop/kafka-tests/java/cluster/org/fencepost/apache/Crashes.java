package org.fencepost.apache;

import java.util.List;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Fails a test in which a broker crashed or did not stop. The other brokers would often hide that. */
public final class Crashes implements AfterEachCallback {
    @Override
    public void afterEach(ExtensionContext context) {
        Member.killAll();
        check();
    }

    static void check() {
        List<String> faults = Runner.TOUCHED.stream().filter(note -> note.startsWith(Unsupported.CRASH) || note.startsWith(Unsupported.SLOW)).toList();
        if (!faults.isEmpty()) throw new AssertionError(faults);
    }
}
