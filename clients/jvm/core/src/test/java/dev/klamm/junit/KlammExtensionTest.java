package dev.klamm.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import dev.klamm.Klamm;
import dev.klamm.Rule;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;

class KlammExtensionTest {
    private static final Set<String> CLUSTERS = new HashSet<>();

    /** The messages of the failures, and the standard error. */
    private record Run(List<String> failures, String output) {
    }

    private static Run run(Class<?> tests) {
        CLUSTERS.clear();
        var summary = new SummaryGeneratingListener();
        var output = new ByteArrayOutputStream();
        PrintStream before = System.err;
        System.setErr(new PrintStream(output));
        try {
            LauncherFactory.create().execute(
                    LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(tests)).build(),
                    summary, new ReportListener());
        } finally {
            System.setErr(before);
        }
        assertEquals(List.of(), Klamm.running());
        return new Run(summary.getSummary().getFailures().stream().map(one -> one.getException().getMessage()).sorted()
                .toList(), output.toString());
    }

    static class PerTest {
        @RegisterExtension
        KlammExtension klamm = new KlammExtension();

        @Test
        void one() {
            CLUSTERS.add(klamm.clusterId());
        }

        @Test
        void two() {
            one();
        }
    }

    @Test
    void eachTestHasItsCluster() {
        assertEquals(new Run(List.of(), ""), run(PerTest.class));
        assertEquals(2, CLUSTERS.size());
    }

    static class PerClass {
        @RegisterExtension
        static KlammExtension klamm = new KlammExtension();

        @Test
        void unapplied() {
            CLUSTERS.add(klamm.clusterId());
            klamm.within(Duration.ofMinutes(1)).fault(Rule.hold().api("Produce"));
        }

        @Nested
        class Inner {
            @Test
            void failing() {
                CLUSTERS.add(klamm.clusterId());
                klamm.fault(Rule.drop().api("Fetch"));
                fail("its own failure");
            }
        }
    }

    @Test
    void aClassSharesAClusterAndFailuresHaveReports() {
        Run run = run(PerClass.class);
        assertEquals(1, CLUSTERS.size());
        assertEquals(2, run.failures.size());
        assertTrue(run.failures.get(0).contains("never applied"), run.failures.get(0));
        assertEquals("its own failure", run.failures.get(1));
        assertTrue(run.output.contains("during failing():\nfault rules:\n  fault 2 (do=drop"), run.output);
    }

    static class WithoutExtension {
        @Test
        void failing() {
            Klamm.running().get(0).fault(Rule.drop());
            fail("its own failure");
        }

        @BeforeAll
        static void start() {
            Klamm.start();
        }

        @AfterAll
        static void stop() {
            Klamm.running().get(0).close();
        }
    }

    @Test
    void theListenerReportsOtherClusters() {
        String output = run(WithoutExtension.class).output;
        assertTrue(output.contains("during failing():\nfault rules:"), output);
    }
}
