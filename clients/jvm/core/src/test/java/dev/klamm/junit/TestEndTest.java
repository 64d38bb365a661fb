package dev.klamm.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import dev.klamm.Controls;
import dev.klamm.Controls.NodeAction;
import dev.klamm.Klamm;
import dev.klamm.Options;
import dev.klamm.RecordQuery;
import dev.klamm.Rule;
import dev.klamm.Settlements;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;

/** What happens at the end of a test. The users' classes run before all tests, so that no test encloses them. */
class TestEndTest {
    private static final String OPTION = "klamm.failOnWarnings";
    private static final Options OPTIONS = new Options().topics("dead");
    private static final Duration PATIENT = Duration.ofMinutes(1);
    private static Map<Class<?>, Map<String, String>> failures;
    private static Map<String, String> failuresByDefault;
    private static AssertionError ofClose;

    @TestMethodOrder(MethodOrderer.MethodName.class)
    abstract static class Cases {
        static Klamm klamm;

        static void pauseForTheClass(Klamm cluster) {
            klamm = cluster;
            klamm.node(1, NodeAction.PAUSE, false);
        }

        @Test
        void aResetKeepsThePause() {
            klamm.within(PATIENT).reset();
            assertEquals(List.of(1), klamm.within(PATIENT).recover().nodes());
        }

        @Test
        void bResetEndsItsOwnPause() {
            klamm.node(1, NodeAction.PAUSE, false);
            klamm.within(PATIENT).reset();
        }

        @Test
        void cCheckIsTooEarly() {
            klamm.checkMaxRecords("dead", 0);
            writeLate(klamm, "dead");
        }

        @Test
        void dFailsAfterAnEarlyCheck() {
            klamm.checkMaxRecords("other", 0);
            writeLate(klamm, "other");
            fail("on purpose");
        }

        @Test
        void eInheritsNoCheck() {
            assertEquals(new Controls.Rechecked(0, 0), klamm.recheck());
        }

        @Test
        void fFailsDuringAnOutage() {
            klamm.outage();
            fail("on purpose");
        }

        @Test
        void fFailsDuringAnOutageWhileAttached() {
            try (Klamm attached = Klamm.attach(klamm.controlUrl())) {
                attached.produce("orders", "tea");
                attached.outage();
                fail("on purpose");
            }
        }

        @Test
        void gFailsWithAKilledNode() {
            klamm.produce("orders", "tea");
            klamm.node(1, NodeAction.KILL);
            fail("on purpose");
        }

        @Test
        void hHidesAFailedCheck() {
            klamm.produce("orders", "tea");
            assertThrows(IOException.class, () -> {
                try (var unused = klamm.fault(Rule.hold().api("EndTxn"))) {
                    throw new IOException("rule " + unused.id());
                }
            });
        }

        @Test
        void iHasAControlsWarning() {
            klamm.records(RecordQuery.of("orders").where(Map.of()));
        }

        @Test
        void jLeavesAnOutageAfterACheck() {
            klamm.checkMaxRecords("absent", 0);
            klamm.outage();
        }

        @Test
        void kEndsThatOutage() {
            assertEquals(Map.of("nodes", List.of(1L)), klamm.control("end_outage", Map.of()));
        }
    }

    static class WithExtension extends Cases {
        @RegisterExtension
        static KlammExtension extension = new KlammExtension(OPTIONS);

        @BeforeAll
        static void start() {
            pauseForTheClass(extension);
        }
    }

    /** As with Spring and Quarkus. */
    @ExtendWith(CheckExtension.class)
    static class WithoutExtension extends Cases {
        @BeforeAll
        static void start() {
            pauseForTheClass(Klamm.start(OPTIONS));
        }

        @AfterAll
        static void close() {
            klamm.close();
        }
    }

    static class WritesWhileStopping {
        @RegisterExtension
        KlammExtension klamm = new KlammExtension(OPTIONS);

        @Test
        void findsNothing() {
            var stopped = new CountDownLatch(1);
            klamm.run(stopped::await, () -> {
                writeLate(klamm, "dead");
                stopped.countDown();
            });
            klamm.expect("dead", List.of(), Duration.ofMillis(1));
        }
    }

    /** All tests act while the others are running. The one that pauses a node ends last. */
    @Execution(ExecutionMode.CONCURRENT)
    abstract static class ParallelCases {
        static Klamm klamm;
        static CyclicBarrier together;
        static CountDownLatch othersHaveEnded;
        static ThreadPoolExecutor shared;

        static void prepare(Klamm cluster) {
            klamm = cluster;
            shared = (ThreadPoolExecutor) Executors.newFixedThreadPool(1);
            shared.prestartAllCoreThreads();
            together = new CyclicBarrier(4);
            othersHaveEnded = new CountDownLatch(3);
        }

        /** The rule of the shared executor has not ended with any test. */
        static void checkTheClass() {
            shared.shutdown();
            assertEquals(List.of(), klamm.recover().nodes());
            assertEquals(1, ((List<?>) ((Map<?, ?>) klamm.control("clear", Map.of())).get("rules")).size());
        }

        private static void meet() throws Exception {
            together.await(PATIENT.toSeconds(), TimeUnit.SECONDS);
        }

        private static void act(Runnable action) throws Exception {
            meet();
            action.run();
            meet();
            meet(); // the node is paused now
        }

        @Test
        void checksTooEarly() throws Exception {
            act(() -> {
                klamm.checkMaxRecords("dead", 0);
                writeLate(klamm, "dead");
            });
        }

        @Test
        void hasAnUnusedRule() throws Exception {
            act(() -> klamm.fault(Rule.count().api("EndTxn")));
        }

        @Test
        void isClean() throws Exception {
            act(() -> CompletableFuture.runAsync(() -> klamm.fault(Rule.count().optional()), shared).join());
        }

        @Test
        void pausesANode() throws Exception {
            meet();
            meet();
            klamm.node(103, NodeAction.PAUSE);
            meet();
            assertTrue(othersHaveEnded.await(PATIENT.toSeconds(), TimeUnit.SECONDS));
            assertTrue(klamm.report().contains("node 103 is paused"));
        }
    }

    static class ParallelWithExtension extends ParallelCases {
        @RegisterExtension
        static KlammExtension extension = new KlammExtension(OPTIONS.controllers(3));

        @BeforeAll
        static void start() {
            prepare(extension);
        }

        @AfterAll
        static void check() {
            checkTheClass();
        }
    }

    @ExtendWith(CheckExtension.class)
    static class ParallelWithoutExtension extends ParallelCases {
        @BeforeAll
        static void start() {
            prepare(Klamm.start(OPTIONS.controllers(3)));
        }

        @AfterAll
        static void close() {
            try {
                checkTheClass();
            } finally {
                klamm.close();
            }
        }
    }

    /** Delivers a record that was made before the check. */
    static void writeLate(Klamm klamm, String topic) {
        var text = new StringSerializer();
        try (var producer = new KafkaProducer<>(klamm.clientProperties(), text, text)) {
            producer.send(new ProducerRecord<>(topic, 0, System.currentTimeMillis() - 60_000, "key", "late"));
        }
    }

    private static Map<String, String> failuresOf(Class<?> tests) {
        var summary = new SummaryGeneratingListener();
        var request = LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(tests));
        TestExecutionListener counter = new TestExecutionListener() {
            @Override
            public void executionFinished(TestIdentifier test, TestExecutionResult result) {
                if (ParallelCases.othersHaveEnded != null) {
                    ParallelCases.othersHaveEnded.countDown();
                }
            }
        };
        if (ParallelCases.class.isAssignableFrom(tests)) {
            String prefix = "junit.jupiter.execution.parallel.";
            request.configurationParameters(Map.of(prefix + "enabled", "true", prefix + "config.strategy", "fixed",
                    prefix + "config.fixed.parallelism", "5"));
        }
        LauncherFactory.create().execute(request.build(), summary, counter);
        assertTrue(summary.getSummary().getTestsStartedCount() > 0);
        Map<String, String> found = new TreeMap<>();
        summary.getSummary().getFailures().forEach(
                failure -> found.put(failure.getTestIdentifier().getDisplayName(), "" + failure.getException()));
        return found;
    }

    @BeforeAll
    static void runTheUsersTests() {
        Runnable endProcess = Klamm.keepProcess();
        PrintStream before = System.err;
        System.setErr(new PrintStream(new ByteArrayOutputStream()));
        try {
            failuresByDefault = failuresOf(WritesWhileStopping.class);
            System.setProperty(OPTION, "true");
            failures = Map.of(WithExtension.class, failuresOf(WithExtension.class), WithoutExtension.class,
                    failuresOf(WithoutExtension.class), ParallelWithExtension.class,
                    failuresOf(ParallelWithExtension.class), ParallelWithoutExtension.class,
                    failuresOf(ParallelWithoutExtension.class));
            Klamm klamm = Klamm.start(OPTIONS);
            klamm.checkMaxRecords("dead", 0);
            writeLate(klamm, "dead");
            ofClose = assertThrows(AssertionError.class, klamm::close);
        } finally {
            System.clearProperty(OPTION);
            System.setErr(before);
            endProcess.run();
        }
    }

    @Test
    void exactlyTheTestsWithAWarningOrAnErrorFail() {
        var expected = Map.of("cCheckIsTooEarly()", "dead",
                "dFailsAfterAnEarlyCheck()", "on purpose", "fFailsDuringAnOutage()", "on purpose",
                "fFailsDuringAnOutageWhileAttached()", "on purpose",
                "gFailsWithAKilledNode()", "on purpose", "hHidesAFailedCheck()", "never applied",
                "iHasAControlsWarning()", "where is empty");
        for (Class<?> tests : List.of(WithExtension.class, WithoutExtension.class)) {
            Map<String, String> found = failures.get(tests);
            assertEquals(expected.keySet(), found.keySet(), tests + " " + found);
            expected.forEach((test, part) -> assertTrue(found.get(test).contains(part), tests + " " + found));
        }
    }

    @Test
    void parallelTestsGetOnlyWhatTheirOwnCallsHaveCaused() {
        for (Class<?> tests : List.of(ParallelWithExtension.class, ParallelWithoutExtension.class)) {
            Map<String, String> found = failures.get(tests);
            assertEquals(Set.of("checksTooEarly()", "hasAnUnusedRule()"), found.keySet(), tests + " " + found);
            assertTrue(found.get("checksTooEarly()").contains("dead"), found::toString);
            assertTrue(found.get("hasAnUnusedRule()").contains("EndTxn"), found::toString);
        }
    }

    @Test
    void theCheckIsRepeatedAfterTheApplicationHasStopped() {
        assertTrue(failuresByDefault.toString().contains("1 more record after"), failuresByDefault::toString);
    }

    @Test
    void aClusterOutsideATestFailsItsClose() {
        assertTrue(ofClose.getMessage().contains("dead"), ofClose::getMessage);
    }

    @Test
    void anInvalidOptionIsAnError() {
        System.setProperty(OPTION, "yes");
        try {
            assertEquals(OPTION + " must be 1, true, 0 or false, not 'yes'",
                    assertThrows(IllegalArgumentException.class, Klamm::start).getMessage());
        } finally {
            System.clearProperty(OPTION);
        }
    }

    @Test
    void aResetCanKeepTopics() {
        try (Klamm klamm = Klamm.start()) {
            klamm.produce("kept", "tea");
            klamm.resetKeepingTopics();
            assertEquals(List.of(), klamm.records("kept"));
        }
    }

    @Test
    void aShareGroupHasSettlements() {
        var options = OPTIONS.group("workers", Map.of("type", "share", "config",
                Map.of("share.auto.offset.reset", "earliest")));
        try (Klamm klamm = Klamm.start(options)) {
            klamm.produce("dead", "tea");
            Map<String, Object> settings = klamm.clientProperties();
            settings.put("group.id", "workers");
            var text = new StringDeserializer();
            try (var consumer = new KafkaShareConsumer<>(settings, text, text)) {
                consumer.subscribe(List.of("dead"));
                assertEquals(1, consumer.poll(PATIENT).count());
                consumer.commitSync();
            }
            var accepted = new Settlements.Settlement("dead", 0, 0, Settlements.Outcome.ACCEPTED, 1);
            assertEquals(new Settlements("workers", 1, 0, 0, List.of(accepted)), klamm.settlements("workers"));
        }
    }
}
