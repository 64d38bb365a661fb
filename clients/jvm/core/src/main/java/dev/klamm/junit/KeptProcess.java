package dev.klamm.junit;

import dev.klamm.Klamm;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ExtensionContext.Store;

/** Keeps klamm's process from one test of a class to the next. JUnit closes this object when the class ends. */
@SuppressWarnings("deprecation") // JUnit closes an AutoCloseable only since version 5.13
record KeptProcess(Runnable end) implements AutoCloseable, Store.CloseableResource {
    static synchronized void untilTheClassEnds(ExtensionContext context) {
        if (context.getTestMethod().isEmpty()) {
            return; // one cluster serves the whole class
        }
        ExtensionContext outermostClass = context;
        while (outermostClass.getParent().flatMap(ExtensionContext::getTestClass).isPresent()) {
            outermostClass = outermostClass.getParent().orElseThrow();
        }
        Store store = outermostClass.getStore(Namespace.create(KeptProcess.class));
        if (store.get(KeptProcess.class) == null) {
            store.put(KeptProcess.class, new KeptProcess(Klamm.keepProcess()));
        }
    }

    @Override
    public void close() {
        end.run();
    }
}
