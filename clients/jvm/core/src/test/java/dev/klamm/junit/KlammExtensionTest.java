package dev.klamm.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import dev.klamm.Application;
import dev.klamm.Controls;
import dev.klamm.Klamm;
import dev.klamm.Rule;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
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
        List<Klamm> running = Klamm.running();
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
        assertEquals(running, Klamm.running());
        return new Run(summary.getSummary().getFailures().stream().map(one -> one.getException().getMessage()).sorted()
                .toList(), output.toString());
    }

    static class PerTest {
        static final Set<ProcessHandle> PROCESSES = new HashSet<>();

        @RegisterExtension
        KlammExtension klamm = new KlammExtension();

        @Test
        void one() {
            CLUSTERS.add(klamm.clusterId());
            ProcessHandle.current().children().forEach(PROCESSES::add);
        }

        @Test
        void two() {
            one();
        }
    }

    @Test
    void eachTestHasItsClusterInAProcessThatEndsWithTheClass() {
        assertEquals(new Run(List.of(), ""), run(PerTest.class));
        assertEquals(2, CLUSTERS.size());
        assertEquals(List.of(false), PerTest.PROCESSES.stream().map(ProcessHandle::isAlive).toList());
    }

    @ExtendWith(KlammExtension.class)
    static class WithParameters {
        WithParameters(KlammExtension klamm) {
            CLUSTERS.add(klamm.clusterId());
        }

        @Test
        void one(Klamm klamm) {
            CLUSTERS.add(klamm.clusterId());
        }

        @Nested
        class Inner {
            @Test
            void two(Controls controls) {
                controls.fault(Rule.hold());
            }
        }
    }

    @Test
    void extendWithResolvesParameters() {
        List<String> failures = run(WithParameters.class).failures;
        assertTrue(failures.size() == 1 && failures.get(0).contains("never applied"), failures::toString);
        assertEquals(1, CLUSTERS.size());
    }

    static class Attached {
        static URI url;

        @RegisterExtension
        KlammExtension klamm = KlammExtension.attached(url);

        @Test
        void unapplied() {
            klamm.produce("theirs", "tea");
            klamm.fault(Rule.hold());
        }
    }

    @Test
    void anAttachedExtensionChecksRulesAndLeavesTheClusterRunning() {
        try (Klamm owner = Klamm.start()) {
            Attached.url = owner.controlUrl();
            Run run = run(Attached.class);
            assertTrue(run.failures.get(0).contains("never applied"), run.failures::toString);
            assertTrue(run.output.contains("theirs: 1 record in 1 partition"), run.output);
            assertEquals(1, owner.records("theirs").size());
        }
    }

    static class PerClass {
        @RegisterExtension
        static KlammExtension klamm = new KlammExtension();

        static Application shared;

        @BeforeAll
        static void runShared() {
            shared = klamm.run(() -> Thread.sleep(300_000));
        }

        @AfterEach
        void reset() {
            klamm.reset();
            assertEquals(List.of(), klamm.reportDetails(Instant.EPOCH).topics());
            assertTrue(shared.isRunning());
        }

        @Test
        void crashed() {
            klamm.run(() -> fail("unseen"));
        }

        @Test
        void stoppedBeforeTheReset() {
            klamm.run(() -> {
                try {
                    Thread.sleep(300_000);
                } finally {
                    klamm.createTopic("last-words", 1);
                }
            });
        }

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
                klamm.produce("deleted", "tea");
                fail("its own failure");
            }
        }
    }

    @Test
    void aClassSharesAClusterAndFailuresHaveReports() {
        Run run = run(PerClass.class);
        assertEquals(1, CLUSTERS.size());
        assertEquals(3, run.failures.size(), run.failures::toString);
        assertTrue(run.failures.get(0).contains("never applied"), run.failures.get(0));
        assertEquals("its own failure", run.failures.get(1));
        assertTrue(run.failures.get(2).matches("the application from KlammExtensionTest.java:.* has crashed.*unseen"));
        String report = run.output.substring(run.output.indexOf("during failing():"));
        assertTrue(report.contains("deleted: 1 record in 1 partition"), report);
        assertTrue(report.contains("fault rules:\n  fault 2 (do=drop"), report);
        assertFalse(run.output.contains("stoppedBeforeTheReset") || PerClass.shared.isRunning(), run.output);
    }

    static class WithoutExtension {
        @Test
        void failing() {
            Klamm.running().get(0).produce("deleted", "tea");
            fail("its own failure");
        }

        @AfterEach
        void reset() {
            Klamm.running().get(0).reset();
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
        assertTrue(output.contains("during failing():\ntimeline"), output);
        assertTrue(output.contains("deleted: 1 record in 1 partition"), output);
    }

    @ExtendWith(CheckExtension.class)
    static class ResetAround extends WithoutExtension {
        @BeforeEach
        void setUp() {
            Klamm.running().get(0).produce("earlier", "tea");
            reset();
        }
    }

    static class ResetOnlyBefore extends ResetAround {
        @Override
        void reset() { // no longer an after-each method
            super.reset();
        }
    }

    @Test
    void aResetOutsideTheTestAddsNoSecondReport() {
        for (Class<?> tests : List.of(ResetAround.class, ResetOnlyBefore.class)) {
            String output = run(tests).output;
            assertEquals(2, output.split("klamm at ").length, output);
            assertTrue(output.contains("deleted: 1 record") && !output.contains("earlier: 1 record"), output);
        }
    }
}
