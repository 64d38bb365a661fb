package dev.klamm.junit;

import dev.klamm.Klamm;
import java.time.Instant;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;

/** Prints the reports of all running clusters when a test fails. The artifacts for Spring and Quarkus register it. */
public final class ReportListener implements TestExecutionListener {
    private final Map<TestIdentifier, Instant> starts = new ConcurrentHashMap<>();

    @Override
    public void executionStarted(TestIdentifier test) {
        starts.put(test, Instant.now().minusMillis(1));
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        Instant start = starts.remove(test);
        if (result.getStatus() == TestExecutionResult.Status.FAILED) {
            Klamm.running().stream().filter(klamm -> !(klamm instanceof KlammExtension))
                    .forEach(klamm -> Reports.print(klamm, test.getDisplayName(), start));
        }
    }
}
