package dev.klamm;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.klamm.junit.KlammExtension;
import java.io.FileInputStream;
import java.io.InputStream;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

@DisabledOnOs(OS.WINDOWS)
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class ApplicationTest {
    @RegisterExtension
    static KlammExtension klamm = new KlammExtension(new Options().topics("empty", "orders"));

    @TempDir
    Path folder;

    private static void await(BooleanSupplier holds) throws InterruptedException {
        while (!holds.getAsBoolean()) {
            Thread.sleep(2);
        }
    }

    private static ApplicationException assertFails(String part, Executable step) {
        var error = assertThrows(ApplicationException.class, step);
        assertTrue(error.getMessage().contains(part), error.getMessage());
        return error;
    }

    /** Creates a named pipe. Reading it ends when the process that writes to it has ended. */
    private Path pipe() throws Exception {
        assertEquals(0, new ProcessBuilder("mkfifo", "" + folder.resolve("held")).start().waitFor());
        return folder.resolve("held");
    }

    @Test
    void aCrashEndsTheCurrentOrNextWaitOnce() throws Exception {
        Controls patient = klamm.within(Duration.ofMinutes(5));
        var broken = new IllegalStateException("broken");
        Application crashing = klamm.run(() -> {
            Thread.sleep(50);
            throw broken;
        });
        assertSame(broken, assertFails("has crashed", () -> patient.awaitRecords("empty", 1)).getCause());
        crashing.restart();
        await(() -> !crashing.isRunning());
        assertFails("broken", () -> patient.records(RecordQuery.of("empty"), record -> true));
        klamm.run(Command.of("sh", "-c", "echo last words >&2; exit 3"));
        assertFails("status 3. Its last output:\nlast words", () -> patient.records(RecordQuery.of("empty").count(1)));
        assertTrue(klamm.reportDetails(Instant.EPOCH).causes().get(0).endsWith("has crashed: " + broken));
        assertTrue(klamm.reportDetails(Instant.EPOCH).causes().toString().contains("Its last output: last words"));
        assertFails("cannot run absent", () -> klamm.run(Command.of("absent")));
    }

    @Test
    void aConsumerStopsWhenItIsInterrupted() {
        Map<String, Object> settings = klamm.clientProperties();
        settings.putAll(Map.of("group.id", "billing", "auto.offset.reset", "earliest"));
        klamm.produce("orders", "tea");
        Application billing = klamm.run(() -> {
            try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of("orders"));
                while (true) {
                    consumer.poll(Duration.ofSeconds(1)).forEach(order -> klamm.produce("invoices", order.value()));
                }
            }
        });
        assertEquals("tea", klamm.within(Duration.ofMinutes(1)).records(RecordQuery.of("invoices").count(1)).get(0)
                .valueText());
        assertThrows(UnsupportedOperationException.class, billing::kill);
        assertFails("is still running", () -> billing.waitFor(Duration.ZERO));
        billing.stop();
        assertFalse(billing.isRunning());
    }

    @Test
    void aCallbackStopsATask() {
        var latch = new CountDownLatch(1);
        klamm.run(latch::await, latch::countDown).close();
        assertEquals(0, latch.getCount());
    }

    @Test
    void aCallbackAlsoRunsOnceAfterItsTaskHasReturned() {
        var calls = new AtomicInteger();
        Application starter = klamm.run(() -> { }, calls::incrementAndGet);
        starter.waitFor();
        starter.stop();
        starter.close();
        assertEquals(1, calls.get());
    }

    @Test
    void theReportHidesTheSecretsOfACommand() {
        klamm.run(Command.of("/usr/bin/true", "--password", "a", "-Dsasl.jaas.config=b=c", "--set=API_TOKEN=d",
                "--topic", "tokens")).waitFor();
        String shown = "`true --password <hidden> -Dsasl.jaas.config=<hidden> --set=API_TOKEN=<hidden> --topic tokens`";
        assertTrue(klamm.report().contains(shown), klamm::report);
    }

    @Test
    void anErrorHidesTheSecretsInTheNameAndOutputOfACommand() {
        Command command = Command.of("sh", "-c", "echo \"$0\"; seq 1000 | xargs; exit 1", "api_key: LEAK x");
        String message = assertThrows(ApplicationException.class, klamm.run(command)::waitFor).getMessage();
        assertTrue(message.contains("output:\napi_key: <hidden> x\n1 2 ") && message.endsWith(" 1000"), message);
        assertFalse(message.contains("LEAK"), message);
    }

    @Test
    void aCommandIsKilledRestartedAndStoppedWithItsChildren() throws Exception {
        Path held = pipe();
        String child = "trap 'sleep 0.1; echo closed; exit' TERM; "
                + "(echo $KAFKA_BOOTSTRAP_SERVERS $0; exec sleep 300) 3>held & wait";
        Application application = klamm.run(Command.of("sh", "-c", "sh -c \"$CHILD\" {bootstrap_servers} & wait")
                .env("CHILD", child).directory(folder));
        String greeting = klamm.bootstrapServers() + " " + klamm.bootstrapServers() + "\n";
        try (InputStream pipe = new FileInputStream(held.toFile())) {
            await(() -> !application.output().isEmpty());
            application.kill();
            assertEquals(List.of(-1, greeting), List.of(pipe.read(), application.output()));
        }
        application.restart();
        try (InputStream pipe = new FileInputStream(held.toFile())) {
            await(() -> !application.output().isEmpty());
            application.stop();
            assertEquals(List.of(-1, greeting + "closed\n"), List.of(pipe.read(), application.output()));
        }
        Application stubborn = klamm.run(Command.of("sh", "-c", "trap '' TERM; echo ready; sleep 300"));
        await(() -> !stubborn.output().isEmpty());
        assertTrue(assertThrows(ControlException.class, () -> klamm.within(Duration.ofMillis(50))
                .records(RecordQuery.of("empty"), record -> true)).getMessage().endsWith("sleep 300`:\nready"));
        assertFails("has not exited after SIGTERM, and was killed", () -> stubborn.stop(Duration.ofMillis(50)));
        klamm.run(Command.of("sleep", "300")).stop(); // perhaps before its process group exists
    }

    /** The JVM that {@link #aCommandEndsWithAKilledJvm} kills. */
    static final class Killed {
        public static void main(String[] arguments) throws Exception {
            new ProcessTree(Command.of("sh", "-c", "sleep 300 >" + arguments[0] + " & wait"));
            System.out.println("started");
            Thread.sleep(300_000);
        }
    }

    @Test
    void aCommandEndsWithAKilledJvm() throws Exception {
        Path held = pipe();
        Process jvm = new ProcessBuilder(System.getProperty("java.home") + "/bin/java", "-cp",
                System.getProperty("java.class.path"), Killed.class.getName(), "" + held).start();
        try (InputStream pipe = new FileInputStream(held.toFile())) {
            assertEquals("started", jvm.inputReader().readLine());
            jvm.destroyForcibly().waitFor();
            assertEquals(-1, pipe.read());
        }
    }
}
