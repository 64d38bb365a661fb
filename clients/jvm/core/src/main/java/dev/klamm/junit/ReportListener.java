package dev.klamm.junit;

import dev.klamm.Klamm;
import java.time.Instant;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;

/** Prints the reports of all running clusters when a test fails. The artifacts for Spring and Quarkus register it. */
public final class ReportListener implements TestExecutionListener {
    /**
     * A running test or class. {@code beforeReset} has the report of each cluster from before the latest reset during
     * the test, and {@code atEnd} from before the first reset after it.
     */
    private record Running(Instant start, Map<Klamm, String> beforeReset, Map<Klamm, String> atEnd) {
    }

    private final Map<TestIdentifier, Running> running = new ConcurrentHashMap<>();
    private Runnable stopListening;

    @Override
    public void testPlanExecutionStarted(TestPlan plan) {
        stopListening = Klamm.beforeEachReset(this::saveReports);
    }

    @Override
    public void testPlanExecutionFinished(TestPlan plan) {
        stopListening.run();
    }

    /**
     * A listener learns of a failure only after the after-each methods, so every running test needs the report. Only
     * {@link CheckExtension} can tell a reset around the test from one in the test, which may precede its failure.
     */
    private void saveReports(Klamm klamm) {
        running.forEach((test, state) -> {
            if (!test.isTest() || klamm instanceof KlammExtension) {
                return;
            }
            Optional<Scope> scope = RunningTests.ALL.find(test.getUniqueId());
            if (scope.filter(own -> own.isOver).isPresent()) {
                state.atEnd.computeIfAbsent(klamm, key -> Reports.text(klamm, test.getDisplayName(), state.start));
            } else if (scope.filter(own -> own.isSettingUp.getAsBoolean()).isEmpty()) {
                String name = test.getDisplayName() + ", before the reset";
                state.beforeReset.put(klamm, Reports.text(klamm, name, state.start));
            }
        });
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        Instant start = Instant.now().minusMillis(1);
        running.put(test, new Running(start, new ConcurrentHashMap<>(), new ConcurrentHashMap<>()));
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        Running state = running.remove(test);
        if (result.getStatus() == TestExecutionResult.Status.FAILED) {
            state.beforeReset.values().forEach(Reports::print);
            state.atEnd.values().forEach(Reports::print);
            Klamm.running().stream()
                    .filter(klamm -> !(klamm instanceof KlammExtension) && !state.atEnd.containsKey(klamm))
                    .forEach(klamm -> Reports.print(Reports.text(klamm, test.getDisplayName(), state.start)));
        }
    }
}
