package dev.klamm.junit;

import dev.klamm.Application;
import dev.klamm.Failure;
import dev.klamm.Fault;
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
    /** The pauses, isolations and expired certificates, newest first. */
    final Deque<Failure> caused = new ConcurrentLinkedDeque<>();
    final List<Throwable> failures = new CopyOnWriteArrayList<>();
    /** Whether the test's method is over, so that only its after-each methods remain. */
    volatile boolean isOver;
    /** Whether the test's before-each methods are running, and none has failed. */
    volatile BooleanSupplier isSettingUp = () -> false;

    Scope(String id) {
        this.id = id;
    }

    /** Removes and checks the rules. */
    void closeFaults() {
        for (Fault fault; (fault = faults.poll()) != null;) {
            attempt(fault::close);
        }
    }

    void undoCaused() {
        for (Failure failure; (failure = caused.poll()) != null;) {
            failure.undo();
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
