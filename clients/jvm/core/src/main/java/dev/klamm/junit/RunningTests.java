package dev.klamm.junit;

import dev.klamm.Application;
import dev.klamm.ClusterScope;
import dev.klamm.ClusterScope.Outcome;
import dev.klamm.Klamm;
import dev.klamm.Warnings;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * Assigns to the running tests the calls and crashes of the clusters that have no {@link KlammExtension}, such as those
 * of Spring, Quarkus and {@link Klamm#start}. A class's rules stay with their cluster.
 */
final class RunningTests implements Klamm.Observer {
    static final RunningTests ALL = new RunningTests();

    /** A test or a class. It begins in a cluster with its first call, because most tests use few of the clusters. */
    private static final class Running extends Scope {
        final Map<Klamm, ClusterScope> inClusters = new ConcurrentHashMap<>();

        Running(String id) {
            super(id);
        }

        /** It asks for no report, because only {@link ReportListener} prints one. */
        void end(boolean keepsOpen) {
            inClusters.values().forEach(scope -> end(scope, hasPassed() ? Outcome.PASSED : Outcome.SKIPPED, keepsOpen));
        }
    }

    private final List<Running> tests = new CopyOnWriteArrayList<>();
    private final List<Running> classes = new CopyOnWriteArrayList<>();

    static {
        Klamm.observe(ALL);
        Klamm.beforeEachReset(ALL::resetting);
    }

    private RunningTests() {
    }

    /** Begins a test on the calling thread, unless it has begun already. */
    void begin(String id) {
        if (find(id).isEmpty()) {
            tests.add(new Running(id));
        }
    }

    Optional<Scope> find(String id) {
        return tests.stream().filter(test -> test.id.equals(id)).findAny().map(Scope.class::cast);
    }

    /**
     * Ends a test, and returns it with its failures. It is empty if the test has ended already.
     *
     * @param canFail false leaves a crash to a later wait or test, or to the cluster's close
     */
    Optional<Scope> end(String id, boolean canFail) {
        Optional<Running> ended = tests.stream().filter(test -> test.id.equals(id)).findAny();
        ended.ifPresent(test -> {
            takeCrashes(test, canFail);
            test.end(false);
            boolean hadPassed = test.hasPassed();
            test.endWarnings();
            if (hadPassed && !test.hasPassed()) {
                test.end(false);
            }
            tests.remove(test);
        });
        return ended.map(Scope.class::cast);
    }

    void beginClass(String id) {
        classes.add(new Running(id));
    }

    void endClass(String id) {
        classes.stream().filter(running -> running.id.equals(id)).forEach(running -> {
            classes.remove(running);
            running.inClusters.values().forEach(
                    scope -> scope.end(Outcome.PASSED, false, true).warnings().forEach(Warnings::warn));
        });
    }

    private void resetting(Klamm klamm) {
        current(klamm).filter(test -> !test.hasPassed()).map(test -> test.inClusters.get(klamm))
                .ifPresent(ClusterScope::dropChecks);
    }

    private void takeCrashes(Running test, boolean canFail) {
        if (canFail) {
            test.applications.forEach(application -> test.attempt(application::throwIfCrashed));
        }
        if (canFail && tests.stream().allMatch(other -> other.thread == test.thread)) { // no test runs in parallel
            Klamm.running().stream().filter(RunningTests::isObserved)
                    .forEach(klamm -> test.attempt(klamm::throwIfCrashed));
        }
    }

    private Optional<Running> current(Klamm klamm) {
        return latest(isObserved(klamm) ? List.copyOf(tests) : List.of());
    }

    /** Returns the latest one of the calling thread. Another thread belongs to one only if no other one runs. */
    private static Optional<Running> latest(List<Running> all) {
        return all.stream().filter(each -> all.size() == 1 || each.isOfThisThread()).reduce((older, newer) -> newer);
    }

    private static boolean isObserved(Klamm klamm) {
        // This compares names, because the class cannot be loaded without JUnit Jupiter.
        return !klamm.getClass().getName().equals("dev.klamm.junit.KlammExtension");
    }

    @Override
    public Optional<ClusterScope> scopeOf(Klamm klamm) {
        Optional<Running> test = current(klamm);
        return test.or(() -> latest(isObserved(klamm) ? List.copyOf(classes) : List.of())).map(running ->
                running.inClusters.computeIfAbsent(klamm, key -> klamm.ownScope().begin(test.isPresent(), false)));
    }

    @Override
    public void launched(Klamm klamm, Application application) {
        current(klamm).ifPresent(test -> test.applications.add(application));
    }

    /** Takes a finished test's failures first, because Spring only logs what a close for DirtiesContext throws. */
    @Override
    public void closing(Klamm klamm) {
        current(klamm).filter(test -> test.isOver).ifPresent(test -> {
            takeCrashes(test, true);
            test.end(true);
        });
        resetting(klamm);
    }
}
