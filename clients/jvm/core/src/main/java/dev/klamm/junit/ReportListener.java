package dev.klamm.junit;

import dev.klamm.Klamm;
import java.time.Instant;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;

/** Prints the reports of all running clusters when a test fails. The artifacts for Spring and Quarkus register it. */
public final class ReportListener implements TestExecutionListener {
    /** A running test or class, with the report of each cluster from before its latest reset. */
    private record Running(Instant start, Map<Klamm, String> beforeReset) {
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

    /** A listener learns of a failure only after the after-each methods, so every running test needs the report. */
    private void saveReports(Klamm klamm) {
        running.forEach((test, state) -> {
            if (test.isTest() && !(klamm instanceof KlammExtension)) {
                String name = test.getDisplayName() + ", before the reset";
                state.beforeReset.put(klamm, Reports.text(klamm, name, state.start));
            }
        });
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        running.put(test, new Running(Instant.now().minusMillis(1), new ConcurrentHashMap<>()));
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        Running state = running.remove(test);
        if (result.getStatus() == TestExecutionResult.Status.FAILED) {
            state.beforeReset.values().forEach(Reports::print);
            Klamm.running().stream().filter(klamm -> !(klamm instanceof KlammExtension))
                    .forEach(klamm -> Reports.print(Reports.text(klamm, test.getDisplayName(), state.start)));
        }
    }
}
