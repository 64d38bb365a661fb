package dev.klamm.junit;

import dev.klamm.Application;
import dev.klamm.Failure;
import dev.klamm.Fault;
import dev.klamm.Klamm;
import dev.klamm.KlammException;
import dev.klamm.Warnings;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * Assigns to the running tests the rules and crashes of the clusters that have no {@link KlammExtension}, such as those
 * of Spring, Quarkus and {@link Klamm#start}. What is added outside a test stays with its cluster.
 */
final class RunningTests implements Klamm.Observer {
    static final RunningTests ALL = new RunningTests();

    private final List<Scope> tests = new CopyOnWriteArrayList<>();
    /** The failures that the running class has caused outside its tests. */
    private final Map<Failure, Klamm> ofClass = new ConcurrentHashMap<>();

    static {
        Klamm.observe(ALL);
        Klamm.beforeEachReset(ALL::resetting);
    }

    private RunningTests() {
    }

    /** Begins a test on the calling thread, unless it has begun already. */
    void begin(String id) {
        if (find(id).isEmpty()) {
            tests.add(new Scope(id));
        }
    }

    Optional<Scope> find(String id) {
        return tests.stream().filter(test -> test.id.equals(id)).findAny();
    }

    /**
     * Ends a test, and returns it with its failures. It is empty if the test has ended already.
     *
     * @param canFail false leaves a crash to a later wait or test, or to the cluster's close
     */
    Optional<Scope> end(String id, boolean canFail) {
        Optional<Scope> ended = find(id);
        ended.ifPresent(test -> {
            settle(test, canFail);
            if (tests.stream().allMatch(other -> other.thread == test.thread)) { // no test runs in parallel
                Klamm.running().stream().filter(RunningTests::isObserved)
                        .forEach(klamm -> klamm.endChecks(test.hasPassed()));
            }
            test.endWarnings();
            test.undoCaused(); // a warning may have failed the test since
            tests.remove(test);
        });
        return ended;
    }

    /** A later class may reset the cluster in order to end what this one has left. */
    void endClass() {
        ofClass.clear();
    }

    private void resetting(Klamm klamm) {
        current(klamm).ifPresent(test -> {
            if (test.hasThrown.getAsBoolean()) {
                klamm.endChecks(false);
            }
            ofClass.keySet().stream().filter(failure -> ofClass.get(failure) == klamm).forEach(Failure::warnOfReset);
        });
    }

    private void settle(Scope test, boolean canFail) {
        if (canFail) {
            test.applications.forEach(application -> test.attempt(application::throwIfCrashed));
        }
        if (canFail && tests.stream().allMatch(other -> other.thread == test.thread)) { // no test runs in parallel
            Klamm.running().stream().filter(RunningTests::isObserved)
                    .forEach(klamm -> test.attempt(klamm::throwIfCrashed));
        }
        for (Fault fault; (fault = test.faults.poll()) != null;) {
            try {
                fault.closeLeftOver();
            } catch (AssertionError error) {
                test.failed(error);
            } catch (KlammException | IllegalStateException error) { // the test may have killed the cluster on purpose
                Warnings.warn("cannot check whether fault " + fault.id() + " has applied: " + error);
            }
        }
        test.undoCaused();
    }

    /** Returns the latest test of the calling thread. Another thread belongs to a test only if no other one runs. */
    private Optional<Scope> current(Klamm klamm) {
        List<Scope> all = isObserved(klamm) ? List.copyOf(tests) : List.of();
        return all.stream().filter(test -> all.size() == 1 || test.thread == Thread.currentThread())
                .reduce((older, newer) -> newer);
    }

    private static boolean isObserved(Klamm klamm) {
        // This compares names, because the class cannot be loaded without JUnit Jupiter.
        return !klamm.getClass().getName().equals("dev.klamm.junit.KlammExtension");
    }

    @Override
    public void added(Klamm klamm, Fault fault) {
        current(klamm).ifPresent(test -> test.faults.add(fault));
    }

    @Override
    public void caused(Klamm klamm, Failure failure) {
        current(klamm).ifPresent(test -> test.caused.push(failure));
        if (tests.isEmpty() && isObserved(klamm)) {
            ofClass.put(failure, klamm);
        }
    }

    @Override
    public void launched(Klamm klamm, Application application) {
        current(klamm).ifPresent(test -> test.applications.add(application));
    }

    /** Takes a finished test's failures first, because Spring only logs what a close for DirtiesContext throws. */
    @Override
    public void closing(Klamm klamm) {
        current(klamm).filter(test -> test.isOver).ifPresent(test -> settle(test, true));
        current(klamm).filter(test -> !test.hasPassed()).ifPresent(test -> klamm.endChecks(false));
    }
}
