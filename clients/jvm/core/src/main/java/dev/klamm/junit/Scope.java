package dev.klamm.junit;

import dev.klamm.Application;
import dev.klamm.Failure;
import dev.klamm.Fault;
import dev.klamm.Warnings;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;

/** A running test or class, with the rules and applications that were added in it, and the failures of those. */
class Scope {
    /** JUnit's unique id. */
    final String id;
    final Thread thread = Thread.currentThread();
    final Deque<Fault> faults = new ConcurrentLinkedDeque<>();
    final Deque<Application> applications = new ConcurrentLinkedDeque<>();
    /** Newest first. */
    final Deque<Failure> caused = new ConcurrentLinkedDeque<>();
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
    }

    /** Removes and checks the rules. */
    void closeFaults() {
        for (Fault fault; (fault = faults.poll()) != null;) {
            attempt(fault::close);
        }
    }

    boolean hasPassed() {
        return !hasThrown.getAsBoolean() && failures.isEmpty();
    }

    /** Can be called again, for a test that has failed in the meantime. */
    void undoCaused() {
        caused.stream().filter(failure -> !failure.outlastsPassedTest() || !hasPassed()).forEach(Failure::undo);
    }

    /** Fails a test that has passed so far, if it has warnings that must fail it. */
    void endWarnings() {
        if (warnings != null && hasPassed()) {
            warnings.end().ifPresent(this::failed);
        } else if (warnings != null) {
            warnings.discard();
        }
    }

    void attempt(Runnable step) {
        try {
            step.run();
        } catch (AssertionError | RuntimeException error) {
            failed(error);
        }
    }

    void failed(Throwable failure) {
        failures.add(failure);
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
