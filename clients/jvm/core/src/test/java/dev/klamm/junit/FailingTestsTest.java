package dev.klamm.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import dev.klamm.Application;
import dev.klamm.Klamm;
import dev.klamm.Options;
import dev.klamm.Rule;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Disabled;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;

/** Runs users' test classes, and checks which of their tests fail. */
class FailingTestsTest {
    private static Runnable endProcess;

    @BeforeAll
    static void keepProcess() {
        endProcess = Klamm.keepProcess();
    }

    @AfterAll
    static void endProcess() {
        endProcess.run();
    }

    /** Checks that exactly these tests fail, each with a part of its message. Returns the standard error. */
    private static String assertFailures(Class<?> tests, Map<String, String> expected, Map<String, String> settings) {
        var summary = new SummaryGeneratingListener();
        var output = new ByteArrayOutputStream();
        PrintStream before = System.err;
        System.setErr(new PrintStream(output));
        try {
            LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request().configurationParameters(settings)
                    .selectors(DiscoverySelectors.selectClass(tests)).build(), summary);
        } finally {
            System.setErr(before);
        }
        Map<String, String> failures = new TreeMap<>();
        summary.getSummary().getFailures().forEach(
                failure -> failures.put(failure.getTestIdentifier().getDisplayName(), "" + failure.getException()));
        assertNotEquals(0, summary.getSummary().getTestsStartedCount());
        assertEquals(expected.keySet(), failures.keySet(), failures::toString);
        expected.forEach((test, part) -> assertTrue(failures.get(test).contains(part), failures::toString));
        assertEquals(List.of(), Klamm.running());
        return output.toString();
    }

    private static String assertFailures(Class<?> tests, Map<String, String> expected) {
        return assertFailures(tests, expected, Map.of());
    }

    /** Tests that share a cluster and an application. They run in the order of their names. */
    @TestMethodOrder(MethodOrderer.MethodName.class)
    abstract static class Sharing {
        static final Map<String, String> FAILURES = Map.of("aUnusedRule()", "never applied",
                "bGenericRule()", "never applied", "dCrash()", "broken", "gAfterTheAbortedTest()", "broken");
        private static final Semaphore CRASH = new Semaphore(0);
        private static Klamm cluster;
        private static Application shared;

        static void share(Klamm klamm) {
            cluster = klamm;
            shared = klamm.run(() -> {
                CRASH.acquire();
                throw new IllegalStateException("broken");
            });
        }

        @Test
        void aUnusedRule() {
            cluster.fault(Rule.hold().optional());
            cluster.fault(Rule.hold());
        }

        @Test
        void bGenericRule() {
            cluster.control("fault", Map.of("do", "hold"));
        }

        @Test
        void cNoRuleIsLeft() {
            assertEquals(Map.of("hits", 0L, "rules", List.of()), cluster.control("clear", Map.of()));
        }

        @Test
        void dCrash() throws InterruptedException {
            CRASH.release();
            while (shared.isRunning()) {
                Thread.sleep(2);
            }
        }

        @Test
        void eAfterTheCrash() {
            shared.restart();
        }

        @Test
        void fAborted() throws InterruptedException {
            assumeTrue(shared.isRunning());
            cluster.fault(Rule.hold());
            dCrash();
            assumeTrue(false);
        }

        @Test
        void gAfterTheAbortedTest() {
        }
    }

    static class WithExtension extends Sharing {
        @RegisterExtension
        static KlammExtension klamm = new KlammExtension();

        @BeforeAll
        static void start() {
            share(klamm);
        }
    }

    static class WithoutExtension extends Sharing {
        @BeforeAll
        static void start() {
            share(Klamm.start());
        }

        @AfterAll
        static void stop() {
            Klamm.running().get(0).close();
        }
    }

    @Test
    void theRightTestFailsOnASharedCluster() {
        assertFailures(WithExtension.class, Sharing.FAILURES);
        assertFailures(WithoutExtension.class, Sharing.FAILURES);
    }

    @Test
    void withoutTheDetectionOfExtensionsAnUnusedRuleIsRemovedWithAWarning() {
        String output = assertFailures(WithoutExtension.class, Map.of("eAfterTheCrash()", "broken"),
                Map.of("junit.jupiter.extensions.autodetection.enabled", "false"));
        assertTrue(output.contains("klamm: aUnusedRule() has passed, but fault 2"), output);
    }

    static class ClosedLikeSpring {
        final Klamm klamm = Klamm.start();

        @Test
        void unusedRule() {
            klamm.fault(Rule.hold());
        }

        @AfterEach
        void closeAndOnlyLog() {
            try {
                klamm.close();
            } catch (AssertionError error) {
                System.err.println(error);
            }
        }
    }

    @Test
    void aFrameworkThatClosesTheClusterCannotHideAnUnusedRule() {
        assertFailures(ClosedLikeSpring.class, Map.of("unusedRule()", "never applied"));
    }

    static class PerTest {
        @RegisterExtension
        KlammExtension klamm = new KlammExtension(new Options().fault(Rule.loseResponse().topic("ordres")));

        @Test
        void startupRule() {
        }

        @Test
        void aborted() {
            assumeTrue(false);
        }

        @Test
        @Timeout(1)
        void timeout() {
            klamm.within(Duration.ofMinutes(20)).awaitRecords("orders", 1); // longer than the build may take
        }
    }

    static class WholeClass {
        @RegisterExtension
        static KlammExtension klamm = new KlammExtension(new Options().fault(Rule.hold()));

        @Test
        void sendsNothing() {
        }
    }

    static class PartOfAClass extends WholeClass {
        @Test
        @Disabled
        void mayNeedTheRule() {
        }
    }

    @Test
    void aStartupRuleAndATimeoutFailTheirTest() {
        assertFailures(PerTest.class, Map.of("startupRule()", "never applied", "timeout()", "timed out after 1"));
        assertFailures(WholeClass.class, Map.of("FailingTestsTest$WholeClass", "never applied"));
        assertTrue(assertFailures(PartOfAClass.class, Map.of()).contains("never applied"));
    }

    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    static class OneInstance {
        @RegisterExtension
        KlammExtension klamm = new KlammExtension();

        @RepeatedTest(2)
        void beginsEmpty() {
            klamm.produce("orders", "tea");
            assertEquals(1, klamm.records("orders").size());
        }

        @Nested
        class Inner {
            @RepeatedTest(2)
            void beginsEmptyToo() {
                beginsEmpty();
            }
        }
    }

    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    static class OneInstanceWithSetup {
        @RegisterExtension
        KlammExtension klamm = new KlammExtension();

        @BeforeAll
        void prepare() {
            klamm.produce("prices", "tea");
        }

        @RepeatedTest(2)
        void seesTheSetup() {
            assertEquals(1, klamm.records("prices").size());
        }
    }

    @Test
    void anInstanceFieldGivesEachTestAClusterUnlessTheSetupUsesIt() {
        assertEquals("", assertFailures(OneInstance.class, Map.of()));
        assertTrue(assertFailures(OneInstanceWithSetup.class, Map.of()).contains("its tests share one cluster"));
    }

    @ExtendWith(KlammExtension.class)
    static class TwoClusters {
        @RegisterExtension
        static KlammExtension target = new KlammExtension();

        @RegisterExtension
        KlammExtension own = new KlammExtension();

        @Test
        void theParameterIsAnotherCluster(Klamm source) {
            assertNotEquals(target.clusterId(), source.clusterId());
            assertNotEquals(own.clusterId(), source.clusterId());
        }
    }

    @Test
    void extendWithWorksBesideFields() {
        assertFailures(TwoClusters.class, Map.of());
    }
}
