package dev.klamm.junit;

import dev.klamm.Application;
import dev.klamm.ClusterScope;
import dev.klamm.ClusterScope.Ending;
import dev.klamm.ClusterScope.Outcome;
import dev.klamm.Warnings;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;

/** A running test or class, with its applications and its failures. Each cluster knows the rest. */
class Scope {
    /** The id of the test or class that has last begun on this thread, or that has started this thread. */
    private static final ThreadLocal<String> OF_THREAD = new InheritableThreadLocal<>();

    /** JUnit's unique id. */
    final String id;
    final Thread thread = Thread.currentThread();
    final Deque<Application> applications = new ConcurrentLinkedDeque<>();
    final List<Throwable> failures = new CopyOnWriteArrayList<>();
    /** Whether the test's method is over, so that only its after-each methods remain. */
    volatile boolean isOver;
    /** Whether the test's before-each methods are running, and none has failed. */
    volatile BooleanSupplier isSettingUp = () -> false;

    /** Whether the test has failed or was aborted, as far as JUnit knows. */
    volatile BooleanSupplier hasThrown = () -> false;
    /** Null if no extension runs for the test, so that nothing could fail it. */
    volatile Warnings warnings;

    Scope(String id) {
        this.id = id;
        OF_THREAD.set(id);
    }

    boolean isOfThisThread() {
        return (OF_THREAD.get() + "/").startsWith(id + "/");
    }

    boolean hasPassed() {
        return !hasThrown.getAsBoolean() && failures.isEmpty();
    }

    /** Ends the scope in a cluster, and returns its report if it has failed. See {@link ClusterScope#end}. */
    String end(ClusterScope scope, Outcome outcome, boolean keepsOpen) {
        Ending ending = scope.end(outcome, keepsOpen, false);
        ending.warnings().forEach(Warnings::warn);
        failures.addAll(ending.failures());
        return ending.report();
    }

    /** Fails a test that has passed so far, if it has warnings that must fail it. */
    void endWarnings() {
        if (warnings != null && hasPassed()) {
            warnings.end().ifPresent(failures::add);
        } else if (warnings != null) {
            warnings.discard();
        }
    }

    void attempt(Runnable step) {
        try {
            step.run();
        } catch (AssertionError | RuntimeException error) {
            failures.add(error);
        }
    }

    /** Throws the first failure, with the others as suppressed ones. */
    void throwFailures() {
        if (failures.isEmpty()) {
            return;
        }
        Throwable first = failures.get(0);
        failures.stream().skip(1).forEach(first::addSuppressed);
        if (first instanceof AssertionError error) {
            throw error;
        }
        throw (RuntimeException) first;
    }
}
