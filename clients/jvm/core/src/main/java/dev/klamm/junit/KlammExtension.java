package dev.klamm.junit;

import dev.klamm.Application;
import dev.klamm.Controls;
import dev.klamm.Fault;
import dev.klamm.Klamm;
import dev.klamm.Options;
import java.lang.reflect.AnnotatedElement;
import java.net.URI;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;
import org.opentest4j.TestAbortedException;

/**
 * A cluster for all tests of a class if its field is static, and otherwise a new one for each test.
 *
 * <pre>{@code
 * @RegisterExtension static KlammExtension klamm = new KlammExtension();
 * }</pre>
 *
 * <p>With {@code @ExtendWith(KlammExtension.class)} on a class or method, a parameter of type {@link Klamm} gets the
 * cluster.
 *
 * <p>A failed test prints the cluster's report. A test's fault rules and applications end with it. The test fails if a
 * rule has never applied, a rule's control has failed, or an application has crashed unnoticed.
 */
public final class KlammExtension extends Klamm implements ParameterResolver,
        BeforeAllCallback, BeforeEachCallback, AfterTestExecutionCallback, AfterEachCallback, AfterAllCallback {
    /** A test that is running, or a class, with the rules and applications that were added in it. */
    private static final class Scope {
        final ExtensionContext context;
        final Instant start = Instant.now().minusMillis(1);
        final Thread thread = Thread.currentThread();
        final Deque<Fault> faults = new ConcurrentLinkedDeque<>();
        final Deque<Application> applications = new ConcurrentLinkedDeque<>();
        final List<Throwable> failures = new ArrayList<>();
        /** Whether the test's method is over, so that only its after-each methods remain. */
        volatile boolean isOver;
        String report;

        Scope(ExtensionContext context) {
            this.context = context;
        }

        boolean hasFailed() {
            return context.getExecutionException().map(thrown -> !(thrown instanceof TestAbortedException))
                    .orElse(!failures.isEmpty());
        }
    }

    private final List<Scope> scopes = new CopyOnWriteArrayList<>();

    public KlammExtension() {
        this(new Options());
    }

    public KlammExtension(Options options) {
        super(options);
    }

    private KlammExtension(Optional<URI> controlUrl) {
        super(controlUrl);
    }

    /** Returns an extension that attaches to the cluster whose control URL is in the variable KLAMM_CONTROL. */
    public static KlammExtension attached() {
        return new KlammExtension(Optional.empty());
    }

    /** Returns an extension that attaches to a running cluster, as {@link Klamm#attach(URI)} does. */
    public static KlammExtension attached(URI controlUrl) {
        return new KlammExtension(Optional.of(controlUrl));
    }

    /** Only {@code @ExtendWith} resolves parameters, because a class can have several extensions in fields. */
    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        return Controls.class.isAssignableFrom(type) && type.isInstance(this)
                && (isDeclaredOn(parameter.getParameter()) || isDeclaredIn(context));
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return this;
    }

    private static boolean isDeclaredIn(ExtensionContext context) {
        return context.getElement().filter(KlammExtension::isDeclaredOn).isPresent()
                || context.getParent().filter(KlammExtension::isDeclaredIn).isPresent();
    }

    private static boolean isDeclaredOn(AnnotatedElement element) {
        return AnnotationSupport.findRepeatableAnnotations(element, ExtendWith.class).stream()
                .anyMatch(annotation -> List.of(annotation.value()).contains(KlammExtension.class));
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        beforeEach(context);
    }

    @Override
    public synchronized void beforeEach(ExtensionContext context) {
        Scope scope = new Scope(context);
        if (scopes.isEmpty()) {
            KeptProcess.untilTheClassEnds(context);
            launch();
        }
        scopes.add(scope);
    }

    /** Returns the innermost scope of the calling thread, as tests can run in parallel, or else the newest one. */
    private Scope current() {
        return scopes.stream().reduce((older, newer) ->
                older.thread == Thread.currentThread() && newer.thread != older.thread ? older : newer).orElse(null);
    }

    private Scope scopeOf(ExtensionContext context) {
        return scopes.stream().filter(scope -> scope.context.getUniqueId().equals(context.getUniqueId())).findAny()
                .orElse(null);
    }

    @Override
    protected void added(Fault fault) {
        super.added(fault);
        current().faults.add(fault);
    }

    @Override
    protected void launched(Application application) {
        current().applications.add(application);
    }

    /**
     * Ends a test whose after-each method resets the cluster, because the reset would empty its report. Its
     * applications would also write to the fresh cluster.
     */
    @Override
    protected void resetting() {
        super.resetting();
        Scope scope = current();
        if (scope != null && (scope.isOver || scope.context.getExecutionException().isPresent())) {
            settle(scope);
        }
    }

    @Override
    public void afterTestExecution(ExtensionContext context) {
        scopeOf(context).isOver = true;
    }

    @Override
    public void afterEach(ExtensionContext context) {
        Scope scope = scopeOf(context);
        if (scope == null) {
            return; // the start has failed
        }
        try {
            settle(scope);
        } finally {
            leave(scope);
        }
        if (scope.hasFailed()) {
            Reports.print(scope.report);
        }
        if (!scope.failures.isEmpty() && context.getExecutionException().isEmpty()) {
            Throwable first = scope.failures.get(0);
            scope.failures.stream().skip(1).forEach(first::addSuppressed);
            if (first instanceof AssertionError error) {
                throw error;
            }
            throw (RuntimeException) first;
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        afterEach(context);
    }

    private synchronized void leave(Scope scope) {
        scopes.remove(scope);
        if (scopes.isEmpty()) {
            close();
        }
    }

    /** Removes a scope's rules, stops its applications, and takes the report as soon as it has failed. */
    private void settle(Scope scope) {
        synchronized (scope) {
            takeReport(scope); // while the rules still hold requests, and the applications are in their groups
            while (!scope.faults.isEmpty()) {
                attempt(scope, scope.faults.removeFirst()::close);
            }
            for (Scope outer : scopes) {
                if ((scope.context.getUniqueId() + "/").startsWith(outer.context.getUniqueId() + "/")) {
                    outer.applications.forEach(application -> attempt(scope, application::throwIfCrashed));
                }
            }
            while (!scope.applications.isEmpty()) {
                attempt(scope, scope.applications.removeLast()::close);
            }
        }
    }

    private void attempt(Scope scope, Runnable step) {
        try {
            step.run();
        } catch (AssertionError | RuntimeException error) {
            scope.failures.add(error);
            takeReport(scope);
        }
    }

    private void takeReport(Scope scope) {
        if (scope.report == null && scope.hasFailed()) {
            scope.report = Reports.text(this, scope.context.getDisplayName(), scope.start);
        }
    }
}
