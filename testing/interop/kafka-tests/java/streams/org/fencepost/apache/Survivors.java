package org.fencepost.apache;

import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/** As {@link Crashes}, but it leaves the brokers running, because the tests of a class often share them. */
public final class Survivors implements AfterEachCallback {
    @Override
    public void afterEach(ExtensionContext context) {
        Peer.noteCrashes();
        Crashes.check();
    }
}
