package dev.klamm.junit;

import static org.junit.platform.commons.support.AnnotationSupport.findAnnotatedFieldValues;
import static org.junit.platform.commons.support.AnnotationSupport.findAnnotatedMethods;
import static org.junit.platform.commons.support.HierarchyTraversalMode.TOP_DOWN;

import dev.klamm.Application;
import dev.klamm.ClusterScope;
import dev.klamm.ClusterScope.Outcome;
import dev.klamm.Controls;
import dev.klamm.Klamm;
import dev.klamm.Options;
import dev.klamm.Warnings;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Method;
import java.net.URI;
import java.util.Deque;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Predicate;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.platform.commons.annotation.Testable;
import org.junit.platform.commons.support.AnnotationSupport;
import org.opentest4j.TestAbortedException;

/**
 * A cluster for all tests of a class if its field is static, and otherwise a new one for each test.
 *
 * <pre>{@code
 * @RegisterExtension static KlammExtension klamm = new KlammExtension();
 * }</pre>
 *
 * <p>With {@code @ExtendWith(KlammExtension.class)} on a class or method, a parameter of type {@link Klamm} gets a
 * cluster with the default options. On a class, its tests share one cluster. On a method, the test gets its own.
 *
 * <p>A failed test prints the cluster's report. A test's fault rules and applications end with it. The test fails if a
 * rule has never applied, a rule's control has failed, or an application has crashed unnoticed.
 */
public final class KlammExtension extends Klamm implements ParameterResolver,
        BeforeAllCallback, BeforeEachCallback, AfterTestExecutionCallback, AfterEachCallback, AfterAllCallback {
    private static final Namespace NAMESPACE = Namespace.create(KlammExtension.class);
    /** The key of the extension that {@code @ExtendWith} has created. */
    private static final String DECLARED = "declared";

    /** A test or class that uses the cluster. */
    private final class Use extends Scope {
        final ExtensionContext context;
        ClusterScope inCluster;
        String report = "";

        Use(ExtensionContext context) {
            super(context.getUniqueId());
            this.context = context;
            hasThrown = () -> context.getExecutionException().isPresent();
        }

        boolean isWithin(Use outer) {
            return (id + "/").startsWith(outer.id + "/");
        }

        boolean isAborted() {
            return context.getExecutionException().filter(TestAbortedException.class::isInstance).isPresent();
        }

        boolean hasFailed() {
            return !isAborted() && (context.getExecutionException().isPresent() || !failures.isEmpty());
        }

        void end(boolean keepsOpen) {
            Outcome unpassed = isAborted() ? Outcome.SKIPPED : Outcome.FAILED;
            String text = end(inCluster, hasPassed() ? Outcome.PASSED : unpassed, keepsOpen);
            report = report.isEmpty() ? Reports.titled(KlammExtension.this, context.getDisplayName(), text) : report;
        }
    }

    /** Stands for this extension in JUnit's store, which would close the extension itself. */
    private final Object identity = new Object();
    private final boolean isAttached;
    private final Set<Method> methodsRun = ConcurrentHashMap.newKeySet();
    private final List<Use> scopes = new CopyOnWriteArrayList<>();
    /**
     * The running classes whose test instance has this extension in a field, innermost last. JUnit reports those only
     * for {@code @TestInstance(PER_CLASS)}. They get a cluster only if they use it outside their tests.
     */
    private final Deque<Use> idleClasses = new ConcurrentLinkedDeque<>();

    public KlammExtension() {
        this(new Options());
    }

    public KlammExtension(Options options) {
        super(options);
        isAttached = false;
    }

    private KlammExtension(Optional<URI> controlUrl) {
        super(controlUrl);
        isAttached = true;
    }

    /** Returns an extension that attaches to the cluster whose control URL is in the variable KLAMM_CONTROL. */
    public static KlammExtension attached() {
        return new KlammExtension(Optional.empty());
    }

    /** Returns an extension that attaches to a running cluster, as {@link Klamm#attach(URI)} does. */
    public static KlammExtension attached(URI controlUrl) {
        return new KlammExtension(Optional.of(controlUrl));
    }

    /**
     * Only {@code @ExtendWith} resolves parameters, because a class can have several extensions in fields. But JUnit
     * ignores that annotation on a method or nested class if a field has the extension, so that one stands in.
     */
    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        Object declared = context.getStore(NAMESPACE).get(DECLARED);
        return Controls.class.isAssignableFrom(type) && type.isInstance(this)
                && (declared == null || declared == identity)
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

    private boolean isInInstanceField(ExtensionContext context) {
        return context.getTestInstances().stream().flatMap(instances -> instances.getAllInstances().stream())
                .anyMatch(test -> findAnnotatedFieldValues(test, RegisterExtension.class).contains(this));
    }

    private boolean isInStaticField(ExtensionContext context) {
        return context.getTestClass().filter(type -> findAnnotatedFieldValues(type, RegisterExtension.class)
                .contains(this)).isPresent() || context.getParent().filter(this::isInStaticField).isPresent();
    }

    @Override
    public synchronized void beforeAll(ExtensionContext context) {
        if (scopes.isEmpty() && (!idleClasses.isEmpty() || isInInstanceField(context))) {
            idleClasses.add(new Use(context));
        } else {
            beforeEach(context);
        }
    }

    @Override
    public synchronized void beforeEach(ExtensionContext context) {
        if (!isInInstanceField(context) && !isInStaticField(context)) {
            context.getStore(NAMESPACE).put(DECLARED, identity);
        }
        enter(new Use(context));
    }

    private synchronized void enter(Use scope) {
        boolean isFirst = scopes.isEmpty();
        if (isFirst) {
            KeptProcess.untilTheClassEnds(scope.context);
            launch();
        }
        ClusterScope parent = scopes.stream().filter(scope::isWithin).reduce((outer, inner) -> inner)
                .map(outer -> outer.inCluster).orElse(ownScope());
        scope.inCluster = parent.begin(scope.context.getTestMethod().isPresent(), isFirst && !isAttached);
        scopes.add(scope);
        scope.warnings = Warnings.begin();
    }

    /** Starts a cluster for the rest of the class, because a method such as its before-all method needs one. */
    @Override
    protected void usedWhileStopped() {
        Use idle = idleClasses.peekLast();
        if (idle != null && idle.thread == Thread.currentThread() && scopes.isEmpty()) {
            Warnings.warn(idle.context.getDisplayName() + " uses its KlammExtension outside a test, "
                    + "so its tests share one cluster from now on. If that is intended, make the field static.");
            enter(idleClasses.removeLast());
        }
    }

    /**
     * Returns the innermost scope that has started the calling thread, or beside which no other one runs. So a shared
     * executor's call belongs to the only running test, or else to the class. Null if there is no such scope.
     */
    private Use current() {
        Predicate<Use> isAlone = scope -> scopes.stream().allMatch(use -> use.isWithin(scope) || scope.isWithin(use));
        return scopes.stream().filter(isAlone.or(Use::isOfThisThread)).reduce((outer, inner) -> inner).orElse(null);
    }

    private Use scopeOf(ExtensionContext context) {
        return scopes.stream().filter(scope -> scope.id.equals(context.getUniqueId())).findAny().orElse(null);
    }

    @Override
    protected ClusterScope scope() {
        ClusterScope outsideTests = super.scope(); // first, because it may start the cluster
        Use scope = current();
        return scope == null ? outsideTests : scope.inCluster;
    }

    @Override
    protected boolean excusesShownRules() {
        return false;
    }

    @Override
    protected void launched(Application application) {
        Optional.ofNullable(current()).ifPresent(scope -> scope.applications.add(application));
    }

    /**
     * Ends a test whose after-each method resets the cluster, because the reset would empty its report. Its
     * applications would also write to the fresh cluster.
     */
    @Override
    protected void resetting() {
        super.resetting();
        Use scope = current();
        if (scope != null && (scope.isOver || scope.context.getExecutionException().isPresent())) {
            settle(scope);
        }
    }

    @Override
    public void afterTestExecution(ExtensionContext context) {
        scopeOf(context).isOver = true;
        context.getTestMethod().ifPresent(methodsRun::add);
    }

    @Override
    public void afterEach(ExtensionContext context) {
        Use scope = scopeOf(context);
        if (scope == null) {
            return; // the start has failed, or the class has not needed a cluster
        }
        try {
            settle(scope);
            boolean hadPassed = scope.hasPassed();
            scope.endWarnings();
            if (hadPassed && !scope.hasPassed()) {
                scope.end(false);
            }
        } finally {
            leave(scope);
        }
        if (scope.hasFailed()) {
            Reports.print(scope.report);
        }
        if (context.getExecutionException().isEmpty()) {
            scope.throwFailures();
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        idleClasses.removeIf(idle -> idle.id.equals(context.getUniqueId()));
        if (!methodsRun.containsAll(findAnnotatedMethods(context.getRequiredTestClass(), Testable.class, TOP_DOWN))) {
            excuseStartupRules(); // as when an IDE runs a single test
        }
        afterEach(context);
    }

    private synchronized void leave(Use scope) {
        scopes.remove(scope);
        if (scopes.isEmpty()) {
            close();
        }
    }

    /** Ends a scope in the cluster, and stops its applications. */
    private void settle(Use scope) {
        synchronized (scope) {
            for (Use outer : scopes) {
                // An aborted test cannot fail, so it leaves the crash of a shared application to a later test.
                if (scope.isWithin(outer) && !scope.isAborted()) {
                    outer.applications.forEach(application -> scope.attempt(application::throwIfCrashed));
                }
            }
            if (!scope.applications.isEmpty()) {
                scope.end(true); // first, because an application may wait for a paused node
            }
            while (!scope.applications.isEmpty()) {
                scope.attempt(scope.applications.removeLast()::close);
            }
            scope.end(false);
        }
    }
}
