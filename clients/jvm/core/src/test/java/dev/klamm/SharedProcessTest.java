package dev.klamm;

import static dev.klamm.StandardError.printedBy;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URI;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;

@DisabledOnOs(OS.WINDOWS)
class SharedProcessTest {
    private static final List<String> KLAMM = Executable.command(System.getenv());

    private final Runnable endKeeping = Klamm.keepProcess();

    @AfterEach
    void endTheProcess() {
        endKeeping.run();
    }

    /** Returns the process that serves a running cluster. In a shared process, that is the stand-in's parent. */
    private static long pid(Host host) {
        long node = Json.number(Json.objects(host.ready().get("nodes")).get(0), "pid");
        ProcessHandle parent = ProcessHandle.of(node).flatMap(ProcessHandle::parent).orElseThrow();
        return parent.equals(ProcessHandle.current()) ? node : parent.pid();
    }

    /** Starts and stops a cluster, and returns the id of its process. */
    private static long pidOfNew(List<String> command, Options options, Map<String, String> environment) {
        Host host = SharedProcess.start(command, options, environment);
        long pid = pid(host);
        host.stop();
        return pid;
    }

    private static long pidOfNew(List<String> command) {
        return pidOfNew(command, new Options(), Map.of());
    }

    private static void assertFails(String part, Runnable work) {
        String message = assertThrows(KlammException.class, work::run).getMessage();
        assertTrue(message.contains(part), message);
    }

    @Test
    void clustersShareAProcess() {
        long first = pidOfNew(KLAMM);
        IntStream.range(0, 8).parallel().forEach(number -> {
            try (Klamm klamm = Klamm.start(new Options().topics("t" + number))) {
                assertEquals(List.of(), klamm.records("t" + number));
                assertThrows(ControlException.class, () -> klamm.records("t" + (number + 1)));
            }
        });
        assertFails("profile: 'invalid'", () -> Klamm.start(new Options().profile("invalid")));
        Options outdated = new Options().setting("zookeeper.connect", "zk:1");
        assertTrue(printedBy(() -> assertEquals(first, pidOfNew(KLAMM, outdated, Map.of()))).contains("zookeeper"));
        assertNotEquals(first, pidOfNew(KLAMM, new Options(), Map.of("KLAMM_OWN_PROCESS", "1")));
    }

    @Test
    void aWarningAboutSettingsFailsNoTest() {
        Warnings warnings = Warnings.begin();
        System.setProperty("klamm.failOnWarnings", "true");
        try {
            Options outdated = new Options().setting("zookeeper.connect", "zk:1");
            assertTrue(printedBy(() -> pidOfNew(KLAMM, outdated, Map.of())).contains("zookeeper"));
        } finally {
            System.clearProperty("klamm.failOnWarnings");
        }
        assertTrue(warnings.end().isEmpty());
    }

    @Test
    void aProcessThatIsNotKeptEndsWithItsLastCluster() {
        Runnable endSecondKeeping = Klamm.keepProcess();
        long kept = pidOfNew(KLAMM);
        endSecondKeeping.run();
        endSecondKeeping.run();
        Host last = SharedProcess.start(KLAMM, new Options(), Map.of());
        endKeeping.run();
        assertEquals(List.of(kept, kept), List.of(pid(last), pidOfNew(KLAMM)));
        last.stop();
        assertEquals(List.of(), ProcessHandle.current().children().toList());
    }

    @Test
    void aKilledProcessIsReplaced() {
        Host killed = SharedProcess.start(KLAMM, new Options(), Map.of());
        long pid = pid(killed);
        ProcessHandle.of(pid).orElseThrow().destroyForcibly();
        assertNotEquals(pid, pidOfNew(KLAMM));
        killed.stop();
    }

    @Test
    void aTimeoutOrAnInterruptLeavesTheOthersRunning() {
        try (Klamm other = Klamm.start()) {
            Klamm interrupted = Klamm.start();
            Thread.currentThread().interrupt();
            interrupted.close();
            assertTrue(Thread.interrupted());
            Options impatient = new Options().brokers(3).startTimeout(Duration.ofMillis(1));
            assertFails("within 0.001 s", () -> Klamm.start(impatient));
            other.reset();
        }
    }

    @Test
    void anAttachedClusterKeepsRunningWithoutItsRules() {
        URI url;
        try (Klamm owner = Klamm.start(new Options().secure("scram").service(Service.REGISTRY))) {
            url = owner.controlUrl();
            try (Klamm attached = Klamm.attach(url)) {
                assertEquals(owner.clientProperties(), attached.clientProperties());
                attached.fault(Rule.hold().optional());
            }
            assertEquals(List.of(), Json.object(owner.control("clear", Map.of())).get("rules"));
            assertEquals(owner.clusterId(), new Attachment(null, Map.of("KLAMM_CONTROL", url + "/")).ready()
                    .get("cluster_id"));
            assertFails("needs the whole URL", () -> Klamm.attach(url.resolve("/other")));
            assertFails("not a control port", () -> Klamm.attach(URI.create(owner.url(Service.REGISTRY))));
        }
        assertFails("no control port responds", () -> Klamm.attach(url));
        assertFails("must be such as", () -> Klamm.attach(URI.create("https://127.0.0.1:1")));
        assertFails("set KLAMM_CONTROL", () -> new Attachment(null, Map.of()));
    }

    /** A test's JVM that forgets twenty clusters, and exits when its input closes. */
    static final class Forgetful {
        public static void main(String[] arguments) throws IOException {
            IntStream.range(0, 20).forEach(number -> Klamm.start());
            System.out.println("ready");
            System.in.read();
        }
    }

    /** A test's JVM that exits while all threads of the common pool are busy, for example with poll loops. */
    static final class Busy {
        public static void main(String[] arguments) {
            Klamm.keepProcess();
            Klamm.start().close();
            for (int number = 0; number < 2; number++) {
                CompletableFuture.runAsync(new Semaphore(0)::acquireUninterruptibly);
            }
        }
    }

    private static Process startJvm(Class<?> main) throws IOException {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        return new ProcessBuilder(java, "-Djava.util.concurrent.ForkJoinPool.common.parallelism=2", "-cp",
                System.getProperty("java.class.path"), main.getName()).redirectErrorStream(true).start();
    }

    @Test
    void aJvmExitsWhileItsCommonPoolIsBusy() throws Exception {
        Process jvm = startJvm(Busy.class);
        try {
            assertTrue(jvm.waitFor(60, SECONDS));
            assertEquals(0, jvm.exitValue());
        } finally {
            jvm.destroyForcibly();
        }
    }

    @Test
    void twentyClustersEndWithAJvmThatExitsOrIsKilled() throws Exception {
        for (boolean isKilled : List.of(false, true)) {
            Process jvm = startJvm(Forgetful.class);
            try {
                assertEquals("ready", jvm.inputReader(UTF_8).readLine());
                List<ProcessHandle> started = jvm.descendants().toList();
                assertEquals(21, started.size()); // klamm, and a stand-in for each cluster
                if (isKilled) {
                    jvm.toHandle().destroyForcibly();
                } else {
                    jvm.getOutputStream().close();
                }
                assertTrue(jvm.waitFor(60, SECONDS));
                // Without an init process that reaps it, an orphan stays as a zombie, which has no command.
                for (int left = 6000; started.stream().anyMatch(each -> each.info().command().isPresent()); left--) {
                    assertTrue(left > 0, "klamm is still running");
                    Thread.sleep(10);
                }
            } finally {
                jvm.destroyForcibly();
            }
        }
    }
}
