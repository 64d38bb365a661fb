package dev.klamm;

import static dev.klamm.StandardError.printedBy;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.klamm.junit.KlammExtension;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.extension.RegisterExtension;

/** A builder's value, an application's output and its crash are not lost silently. */
class LostValuesTest {
    private static final Batch ORDERS = Batch.to("orders");

    @RegisterExtension
    static KlammExtension klamm = new KlammExtension(new Options().topics("orders:2", "input"));

    private static void assertWarns(String part, Runnable step) {
        String printed = printedBy(step);
        assertTrue(printed.contains(part), printed);
    }

    @Test
    void aBatchWarnsOfACallThatWasMeantForOneRecord() {
        Batch pairs = ORDERS.key("a").value("1").key("b").value("2");
        assertWarns(".record(\"a\", \"1\").record(", () -> assertEquals(1, klamm.produce(pairs).records().size()));
        Instant now = Instant.now();
        assertWarns("the last timestamp applies to all records", () -> klamm.produce(
                ORDERS.record("a", "1").timestamp(now.minusSeconds(1)).record("b", "2").timestamp(now)));
        assertWarns("the last partition applies", () -> klamm.produce(
                ORDERS.partition(0).values("1").partition(1).values("2")));
        assertWarns("all records get each header id", () -> klamm.produce(
                ORDERS.values("1").header("id", 1).values("2").header("id", 2)));
    }

    @Test
    void aTemplateGetsNoWarning() {
        assertEquals("", printedBy(() -> {
            Batch first = ORDERS.key("a").value("1");
            klamm.produce(first);
            klamm.produce(first.key("b").value("2"));
            klamm.produce(ORDERS.key("a").values("1", "2").key("b"));
            klamm.produce(ORDERS.header("id", 1).header("id", 2).values("1").values("2"));
            klamm.produce(ORDERS.values("1").partition(0).values("2").partition(0));
        }));
    }

    @Test
    void otherBuildersWarnToo() {
        assertWarns("a second api", () -> klamm.fault(Rule.count().api("Produce").api("Fetch").optional()));
        assertWarns("a second topic", () -> klamm.requests(RequestQuery.all().topic("a").topic("b")));
        assertWarns("a second partition", () -> klamm.records(RecordQuery.of("orders").partition(0).partition(1)));
        assertWarns("a second seed", () -> Klamm.start(
                new Options().seedData(Map.of("schemas", List.of())).seedData(Map.of("topics", List.of()))).close());
        assertWarns("replaces the earlier filter", () -> RecordQuery.of("orders")
                .where(Map.of("value", Map.of("cups", 2))).where(Map.of("value", Map.of("paid", true))));
    }

    @Test
    @DisabledOnOs(OS.WINDOWS)
    void outputThatWasCutSaysSo() {
        Application noisy = klamm.run(Command.of("sh", "-c", "head -c 9000000 /dev/zero | tr '\\0' ' '"));
        noisy.waitFor(Duration.ofMinutes(1));
        assertWarns("lacks its beginning", noisy::output);
        Application quiet = klamm.run(Command.of("echo"));
        quiet.waitFor(Duration.ofMinutes(1));
        assertEquals("", printedBy(quiet::output));
    }

    private static String timeout() {
        ControlException timeout = assertThrows(ControlException.class, () -> klamm.within(Duration.ofMillis(50))
                .records(RecordQuery.of("absent"), record -> true));
        // On a busy machine, the cluster's own timeout comes first, and has the note in its message.
        return timeout.getMessage() + List.of(timeout.getSuppressed());
    }

    @Test
    void aTimeoutNamesAnApplicationThatHasEnded() {
        Application application = klamm.run(() -> { });
        application.waitFor();
        assertTrue(timeout().contains(application + " has ended"));
        application.stop();
        var stopped = new CompletableFuture<>();
        Application background = klamm.run(() -> new Thread(stopped::join).start(), () -> stopped.complete(null));
        background.waitFor();
        assertFalse(timeout().contains("has ended"));
    }

    @Test
    void aCrashOfKafkaStreamsGetsAWarning() {
        var topology = new StreamsBuilder();
        topology.stream("input", Consumed.with(Serdes.String(), Serdes.Integer())).foreach((key, value) -> { });
        var settings = new Properties();
        settings.putAll(klamm.clientProperties());
        settings.putAll(Map.of("application.id", "counter", "state.dir", "target/streams"));
        var streams = new KafkaStreams(topology.build(), settings);
        var crashed = new CompletableFuture<>();
        streams.setStateListener((state, before) -> {
            if (state == KafkaStreams.State.ERROR) {
                crashed.complete(null);
            }
        });
        Application application = klamm.run(streams::start, streams::close);
        klamm.within(Duration.ofMinutes(1)).awaitMembers("counter", 1);
        assertFalse(timeout().contains("has ended"));
        assertWarns("Kafka Streams has shut down in the state ERROR", () -> {
            klamm.produce("input", "no integer");
            crashed.orTimeout(1, TimeUnit.MINUTES).join();
            application.stop();
        });
        assertFalse(timeout().contains("has ended"));

        var stopped = new CompletableFuture<>();
        Application blocking = klamm.run(stopped::join, () -> stopped.complete(streams.close(Duration.ZERO)));
        assertWarns("Kafka Streams has shut down in the state ERROR", blocking::stop);
    }
}
