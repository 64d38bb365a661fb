package dev.klamm;

import static dev.klamm.StandardError.printedBy;
import static java.util.Map.entry;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.klamm.junit.KlammExtension;
import java.io.IOException;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;

/** In these tests the application is wrong, so the user's check must fail. */
class ChecksTest {
    private static final Duration PATIENT = Duration.ofMinutes(1);

    @RegisterExtension
    static KlammExtension klamm = new KlammExtension(new Options().brokers(2).topics("orders:2", "empty"));

    @BeforeEach
    void reset() {
        klamm.reset();
    }

    /** Sends an ApiVersions request, and waits for the response. */
    private static void ping(String clientId) throws IOException {
        String[] address = klamm.nodes().get(0).address().split(":");
        try (Socket socket = new Socket(address[0], Integer.parseInt(address[1]))) {
            socket.getOutputStream().write(ByteBuffer.allocate(14 + clientId.length()).putInt(10 + clientId.length())
                    .putInt(18 << 16).putInt(1).putShort((short) clientId.length()).put(clientId.getBytes()).array());
            assertEquals(0, socket.getInputStream().read());
        }
    }

    private static void assertFails(Class<? extends Throwable> type, String part, Executable step) {
        String message = assertThrows(type, step).getMessage();
        assertTrue(message.contains(part), message);
    }

    @Test
    void eachConditionCanFail() throws IOException {
        klamm.produce(Batch.to("orders").key("alice").value(Map.of("cups", 2)).partition(0));
        List.of("orders", "empty").forEach(topic -> klamm.seek("billing", topic, Position.EARLIEST));
        long rule = klamm.fault(Rule.count().clientId("t")).id();
        ping("t");
        RecordQuery orders = RecordQuery.of("orders");
        // Each condition holds for 0, and does not hold for 1.
        Map<String, BiConsumer<Controls, Integer>> conditions = Map.ofEntries(
                entry("wait.group wait.members", (c, n) -> c.awaitMembers("billing", n)),
                entry("wait.disconnected_ok", (c, n) -> c.awaitMembersEvenIfDisconnected("billing", n)),
                entry("wait.lag", (c, n) -> c.awaitLag("billing", 1 - n)),
                entry("wait.topic", (c, n) -> c.awaitLag("billing", n == 0 ? "empty" : "orders", 0)),
                entry("wait.records", (c, n) -> c.awaitRecords("orders", 1 + n)),
                entry("wait.partition", (c, n) -> c.awaitRecords("orders", n, 1)),
                entry("the lag of a partition", (c, n) -> c.awaitLag("billing", "orders", 1 - n, 0)),
                entry("wait.fault wait.hits", (c, n) -> new Fault(c, rule).awaitHits(1 + n)),
                entry("records.topic records.count", (c, n) -> c.records(orders.count(1 + n))),
                entry("records.partition", (c, n) -> c.records(orders.count(1).partition(n))),
                entry("records.where", (c, n) -> c.records(orders.where(Map.of("key", n == 0 ? "alice" : "bob")))),
                entry("records.decode", (c, n) -> c.jsonRecords(orders.where(Map.of("value", Map.of("cups", 2 + n))))),
                entry("a predicate", (c, n) -> c.records(orders, record -> record.partition() == n)));
        conditions.forEach((name, condition) -> {
            condition.accept(klamm.within(PATIENT), 0);
            Executable wrong = () -> condition.accept(klamm.within(Duration.ofMillis(100)), 1);
            assertEquals(408, assertThrows(ControlException.class, wrong, name).status(), name);
        });
        assertEquals("", printedBy(() -> klamm.awaitEmptyOrMissingGroup("absent")), "wait.missing_ok");
        klamm.checkMaxRecords("orders-dlq", 0);
        assertThrows(ControlException.class, () -> klamm.checkMaxRecords("orders", 0), "wait.max_records");
    }

    @Test
    void anExpectationFailsAsAnAssertion() {
        var order = Map.of("key", "ann", "value", Map.of("cups", 2));
        klamm.produce("orders", "ann", Map.of("cups", 2, "id", 7));
        Executable surplus = () -> klamm.expect("orders", List.of());
        assertTrue(assertThrows(AssertionError.class, surplus, "expect.records").getMessage().contains("\"id\": 7"));
        Controls hasty = klamm.within(Duration.ofMillis(100));
        assertThrows(AssertionError.class, () -> hasty.expect("empty", List.of(order)), "expect.topic");
        assertThrows(AssertionError.class, () -> hasty.expect("empty", List.of()), "expect.during");
        assertEquals(List.of(), klamm.expect("empty", List.of(), Duration.ofMillis(1)));
        assertEquals("ann", klamm.within(PATIENT).expect("orders", List.of(order)).get(0).get("key"));
        assertThrows(AssertionError.class, () -> klamm.checkMaxRecords("ordres", 0));
        klamm.allow("mistyped-topic");
        klamm.checkMaxRecords("ordres", 0);
    }

    @Test
    void eachRequestFilterCanFail() throws IOException {
        ping("t");
        assertEquals(1, klamm.requests(RequestQuery.of("ApiVersions").clientId("t").node(1)).requests().size());
        RequestQuery all = RequestQuery.all();
        Map.of("requests.api", RequestQuery.of("Produce"), "requests.topic", all.topic("orders"),
                "requests.group", all.group("billing"), "requests.client_id", all.clientId("other"),
                "requests.node", all.node(2), "requests.since", all.since(Instant.now().plusSeconds(1)))
                .forEach((name, query) -> assertEquals(List.of(), klamm.requests(query).requests(), name));
    }

    @Test
    void anIncompleteRequestLogIsNotSilent() throws IOException {
        for (int i = 0; i < 150; i++) {
            ping("t".repeat(32_000));
        }
        RequestQuery query = RequestQuery.all().clientId("other");
        assertThrows(ControlException.class, () -> klamm.requests(query.complete(true)), "requests.complete");
        assertEquals(409, assertThrows(ControlException.class, () -> klamm.requests(query)).status());
        assertEquals("", printedBy(() -> klamm.requests(query.complete(false))));
    }

    @Test
    void aSecondFilterThatDropsAFieldGetsAWarning() {
        RecordQuery query = RecordQuery.of("orders").where(Map.of("key", "alice"));
        assertTrue(printedBy(() -> query.where(Map.of("value", "tea"))).contains("replaces the earlier filter"));
        assertEquals("", printedBy(() -> query.where(Map.of("key", "bob"))));
    }

    @Test
    void anExpectedExceptionCannotHideAFailedCheck() {
        Klamm attached = Klamm.attach(klamm.controlUrl());
        attached.fault(Rule.hold().api("EndTxn"));
        assertTrue(printedWhileThrowing(klamm.fault(Rule.hold().api("Produce"))).contains("Produce"));
        assertTrue(printedWhileThrowing(attached).contains("never applied"));
        assertTrue(printedWhileThrowing(klamm.run(() -> {
            throw new IllegalStateException("broken");
        })).contains("broken"));
        assertEquals("", printedWhileThrowing(klamm.fault(Rule.hold().api("Produce").optional())));
    }

    private static String printedWhileThrowing(AutoCloseable resource) {
        return printedBy(() -> assertThrows(IOException.class, () -> {
            try (resource) {
                throw new IOException("the block's own exception");
            }
        }));
    }

    @Test
    void anUnusedRuleFails() throws IOException {
        Map.ofEntries(entry("fault.error", Rule.error("NOT_ENOUGH_REPLICAS")), entry("fault.hold", Rule.hold()),
                entry("fault.lose_request", Rule.loseRequest()), entry("fault.lose_response", Rule.loseResponse()),
                entry("fault.delay", Rule.delay(PATIENT)), entry("fault.count", Rule.count()),
                entry("fault.drop", Rule.drop()), entry("fault.close", Rule.drop().with("do", "close")),
                entry("fault.cut", Rule.cut(1)), entry("fault.garble", Rule.garble(1)),
                entry("fault.throttle", Rule.throttle(1)), entry("fault.run", Rule.run("note x")),
                entry("fault.corrupt", Rule.corrupt()))
                .forEach((name, rule) -> assertFails(AssertionError.class, "(" + name + ") never applied",
                        klamm.fault(rule.api("Fetch").with("name", name))::close));

        Klamm adding = Klamm.attach(klamm.controlUrl());
        Fault parent = adding.fault(Rule.run("fault count client_id=later").clientId("t"));
        ping("t");
        parent.close();
        ping("later"); // an added rule outlives the one that has added it
        adding.fault(Rule.run("fault hold api=Produce name=added").clientId("t"));
        ping("t");
        adding.reset();
        assertFails(AssertionError.class, "(added) never applied", adding::close);

        Klamm attached = Klamm.attach(klamm.controlUrl());
        Object inspected = Json.object(attached.control("fault", Map.of("do", "count"))).get("id");
        attached.control("wait", Map.of("fault", inspected, "hits", 0)); // so this test may expect no hit
        attached.control("fault", Map.of("do", "count"));
        attached.control("report", Map.of());
        assertEquals(0, attached.fault(Rule.count()).hits());
        attached.control("fault", Map.of("do", "hold", "name", "generic"));
        attached.report(Instant.EPOCH); // its text is no look at the hits
        assertFails(AssertionError.class, "(generic) never applied", attached::close); // the first failure
        assertFails(AssertionError.class, "(startup) never applied",
                Klamm.start(new Options().faults("do=hold,name=startup"))::close);
    }

    @Test
    @DisabledOnOs(OS.WINDOWS)
    void theSharedTableOfShutdowns() throws IOException, InterruptedException {
        Path folder = Path.of("../../go/testdata");
        for (Map<String, Object> each : Json.objects(Json.parse(Files.readString(folder.resolve("shutdowns.json"))))) {
            Command command = Command.of("sh", "shutdown.sh", Json.string(each, "before"), Json.string(each, "after"),
                    each.get("status").toString()).directory(folder);
            if (each.get("expected") instanceof Number expected) {
                command = command.stopStatus(expected.intValue());
            }
            assertEquals(each.get("verdict"), verdictOfStop(klamm.run(command)), Json.string(each, "name"));
        }
    }

    @Test
    @DisabledOnOs(OS.WINDOWS)
    void aConsumerThatHasLeftBeforeTheStopGetsAWarning() throws InterruptedException {
        klamm.produce(Batch.to("orders").value("tea"));
        String script = "\"$KLAMM_EXECUTABLE\" consume orders --group leaving --from-beginning -n 1; "
                + "echo Error; echo '  at ready'; exec sleep 300";
        assertEquals("doubtful", verdictOfStop(klamm.run(Command.of("sh", "-c", script))));
    }

    @Test
    void aKilledMemberCountsIfTheTestSaysSo() {
        Application application = klamm.run(
                Command.of(System.getenv("KLAMM_EXECUTABLE"), "consume", "orders", "--group", "killed"));
        klamm.within(PATIENT).awaitMembers("killed", 1);
        application.kill();
        klamm.within(PATIENT).awaitMembersEvenIfDisconnected("killed", 1);
    }

    @Test
    void aWorkerThreadThatDiesGetsAWarning() {
        Application.Task task = () -> {
            Thread worker = new Thread(() -> Integer.parseInt("tea"), "worker");
            worker.start();
            worker.join();
        };
        assertTrue(printedBy(() -> klamm.run(task).waitFor(PATIENT)).contains("its thread worker has died"));
    }

    private static String verdictOfStop(Application application) throws InterruptedException {
        while (application.isRunning() && !application.output().contains("ready")) {
            Thread.sleep(2);
        }
        try {
            return printedBy(() -> application.stop(PATIENT)).contains("may have failed") ? "doubtful" : "clean";
        } catch (ApplicationException crash) {
            return "failed";
        }
    }

    @Test
    @DisabledOnOs(OS.WINDOWS)
    void aCommandThatFailsDuringItsShutdownHasCrashed() throws InterruptedException {
        assertFails(ApplicationException.class, "status 1 after SIGTERM", trapping("'echo panic: x; exit 1'")::stop);
        assertFails(ApplicationException.class, "status 137 after SIGTERM", trapping("'kill -KILL $$'")::stop);
    }

    @Test
    void theNameOfACommandHidesItsSecrets() {
        assertEquals("app pg://u:<hidden>@db --pwd <hidden> DB_PASS=<hidden> --api-key <hidden> auth.mode=e",
                Command.of("app", "pg://u:a@db", "--pwd", "b", "DB_PASS=c", "--api-key", "d", "auth.mode=e") + "");
    }

    @Test
    void aSystemPropertySetsTheStartTimeout() {
        try {
            System.setProperty("klamm.start-timeout", "600");
            assertEquals(Duration.ofMinutes(10), new Options().startTimeout);
            System.setProperty("klamm.start-timeout", "10m");
            assertFails(IllegalArgumentException.class, "whole number of seconds, not 10m", Options::new);
        } finally {
            System.clearProperty("klamm.start-timeout");
        }
    }

    private static Application trapping(String action) throws InterruptedException {
        String script = "trap " + action + " TERM; (echo ready; exec sleep 300) & wait";
        Application application = klamm.run(Command.of("sh", "-c", script));
        while (application.output().isEmpty()) {
            Thread.sleep(2);
        }
        return application;
    }

    @Test
    void aTaskThatFailsDuringItsShutdownHasCrashed() {
        for (Exception failure : List.of(new IllegalStateException("not committed"), new SocketTimeoutException())) {
            AutoCloseable consumer = () -> {
                throw failure;
            };
            Application closing = klamm.run(() -> {
                try (consumer) {
                    Thread.sleep(300_000);
                }
            });
            Throwable thrown = assertThrows(ApplicationException.class, closing::stop).getCause();
            assertEquals(List.of(failure), List.of(thrown.getSuppressed()));
        }
        klamm.run(() -> klamm.within(PATIENT).awaitRecords("empty", 1)).stop(); // the interruption is no failure
    }

    @Test
    void anInterruptionEndsAWait() {
        for (Controls controls : List.of(klamm, Controls.at(klamm.controlUrl()))) {
            Thread.currentThread().interrupt();
            assertFails(KlammException.class, "interrupted", () -> controls.within(PATIENT).awaitRecords("empty", 1));
            assertTrue(Thread.interrupted());
        }
    }
}
