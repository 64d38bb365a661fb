package dev.klamm.junit;

import dev.klamm.Fault;
import dev.klamm.Klamm;
import dev.klamm.Options;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.opentest4j.TestAbortedException;

/**
 * A cluster for all tests of a class if its field is static, and otherwise a new one for each test.
 *
 * <pre>{@code
 * @RegisterExtension static KlammExtension klamm = new KlammExtension();
 * }</pre>
 *
 * <p>A failed test prints what the brokers saw during it. The fault rules of a test end with it, and fail it if they
 * have never applied.
 */
public final class KlammExtension extends Klamm
        implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback {
    /** A test that is running, or a class, with the rules that were added in it. */
    private record Scope(String id, Instant start, Thread thread, List<Fault> faults) {
    }

    private final List<Scope> scopes = new ArrayList<>();

    public KlammExtension() {
        this(new Options());
    }

    public KlammExtension(Options options) {
        super(options);
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        beforeEach(context);
    }

    @Override
    public synchronized void beforeEach(ExtensionContext context) {
        Instant start = Instant.now().minusMillis(1);
        if (scopes.isEmpty()) {
            launch();
        }
        scopes.add(new Scope(context.getUniqueId(), start, Thread.currentThread(), new ArrayList<>()));
    }

    /** A rule belongs to the innermost scope of its thread, as tests can run in parallel; else to the newest one. */
    @Override
    protected synchronized void added(Fault fault) {
        List<Scope> own = scopes.stream().filter(scope -> scope.thread == Thread.currentThread()).toList();
        List<Scope> candidates = own.isEmpty() ? scopes : own;
        candidates.get(candidates.size() - 1).faults.add(fault);
    }

    @Override
    public synchronized void afterEach(ExtensionContext context) {
        Scope scope = scopes.stream().filter(one -> one.id.equals(context.getUniqueId())).findAny().orElse(null);
        if (scope == null) {
            return; // the start has failed
        }
        try {
            end(scope, context);
        } finally {
            scopes.remove(scope);
            if (scopes.isEmpty()) {
                close();
            }
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        afterEach(context);
    }

    private void end(Scope scope, ExtensionContext context) {
        Throwable thrown = context.getExecutionException().orElse(null);
        AssertionError unapplied = null;
        for (Fault fault : scope.faults) {
            try {
                fault.close();
            } catch (AssertionError error) {
                unapplied = thrown == null && unapplied == null ? error : unapplied;
            }
        }
        if (unapplied != null || thrown != null && !(thrown instanceof TestAbortedException)) {
            Reports.print(this, context.getDisplayName(), scope.start);
        }
        if (unapplied != null) {
            throw unapplied;
        }
    }
}
