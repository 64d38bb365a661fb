package dev.klamm;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.klamm.junit.KlammExtension;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class ControlsTest {
    @RegisterExtension
    static KlammExtension klamm = new KlammExtension(new Options().brokers(3).service(Service.REGISTRY));

    private static void send(String topic, byte[]... values) {
        try (var producer = new KafkaProducer<>(
                klamm.clientProperties(), new StringSerializer(), new ByteArraySerializer())) {
            for (byte[] value : values) {
                var record = new ProducerRecord<>(topic, "key", value);
                record.headers().add("copy", value);
                producer.send(record);
            }
        }
    }

    @Test
    void recordsKeepTheirBytes() {
        byte[] binary = {-1, 0};
        klamm.createTopic("bytes", 1);
        send("bytes", binary, null, "tea".getBytes());
        klamm.awaitRecords("bytes", 3);
        List<TopicRecord> records = klamm.records("bytes", 0);
        assertArrayEquals(binary, records.get(0).value());
        assertArrayEquals(binary, records.get(0).headers().get(0).value());
        assertNull(records.get(1).valueText());
        assertEquals("key", records.get(2).keyText());
        assertEquals("tea", klamm.decodedRecords("bytes").get(2).get("value"));
        assertTrue(klamm.url(Service.REGISTRY).matches("http://127.0.0.1:\\d+"));
    }

    @Test
    void timeAndSnapshots() {
        assertThrows(RuntimeException.class, () -> klamm.resetKeeping("topics"));
        klamm.resetKeeping("users", "acls");
        klamm.reset();
        klamm.createTopic("state", 1, 3, Map.of("cleanup.policy", "compact,delete"));
        send("state", new byte[1], new byte[2]);
        int before = klamm.snapshot();
        assertEquals(1, klamm.compact("state"));
        assertEquals(0, klamm.advance(Duration.ofDays(6)).deletedRecords());
        assertEquals(2, klamm.advance(Duration.ofDays(2)).deletedRecords());
        klamm.restore(before);
        assertEquals(2, klamm.records("state").size());
    }

    @Test
    void aLostResponse() {
        klamm.createTopic("lost", 1);
        try (Fault fault = klamm.fault(Rule.loseResponse().api("Produce").topic("lost"))) {
            send("lost", new byte[1]);
            fault.awaitHits(1);
            assertEquals(1, fault.hits());
        }
        assertEquals(1, klamm.records("lost").size());
        assertThrows(AssertionError.class, klamm.fault(Rule.hold().topic("unused"))::close);
    }

    @Test
    void theServerKnowsAllRules() {
        for (Rule rule : List.of(Rule.error("NOT_ENOUGH_REPLICAS").api("Produce").forward(), Rule.loseRequest(),
                Rule.delay(Duration.ofMillis(5)).onRequest(), Rule.drop().times(0), Rule.count().nth("2+"),
                Rule.cut(3).node(1).version("9+"), Rule.garble(1).topic("a").partition(0).probability(0.5),
                Rule.throttle(9).group("a"), Rule.hold().transactionalId("a"),
                Rule.run("expel billing").onResponse(),
                Rule.error("NOT_ENOUGH_REPLICAS").topic("a").whole())) {
            klamm.fault(rule.clientId("nobody").optional());
        }
        klamm.fault(Rule.count().follower("2,3").optional());
        klamm.fault(Rule.errorCode(503).api("SchemaRegistry").method("POST").path("/subjects/*").optional());
        klamm.clearFaults();
    }

    @Test
    void groups() throws Exception {
        klamm.createTopic("orders", 1);
        Map<String, Object> settings = klamm.clientProperties();
        settings.putAll(Map.of("group.id", "billing", "client.id", "first", "heartbeat.interval.ms", 50,
                "auto.commit.interval.ms", 50, "auto.offset.reset", "earliest"));
        var thread = Executors.newSingleThreadExecutor();
        var script = thread.submit(() -> {
            send("orders", new byte[1]);
            klamm.within(Duration.ofMinutes(1)).awaitMembers("billing", 1);
            klamm.awaitMembers("billing", "orders", 1);
            klamm.awaitLag("billing", 0);
            assertTrue(klamm.rebalance("billing") > 1);
            klamm.expel("billing");
            assertTrue(klamm.events("billing").stream()
                    .anyMatch(event -> "first".equals(event.clientId()) && event.text().contains("expelled")));
            assertEquals(2, klamm.moveGroupCoordinator("billing", 2));
        });
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            while (!script.isDone()) {
                consumer.poll(Duration.ofMillis(20));
            }
        }
        thread.shutdown();
        script.get();
    }

    @Test
    void nodesAndLeaders() {
        assertEquals(List.of(1, 2, 3), klamm.nodes().stream().map(Klamm.Node::id).toList());
        klamm.createTopic("moved", 1);
        assertNotEquals(klamm.moveLeader("moved", 0, null), klamm.moveLeader("moved", 0, null));
        klamm.node(3, Controls.NodeAction.STOP);
        assertTrue(klamm.report().contains("nodes that are not running: 3"));
        klamm.node(3, Controls.NodeAction.START);
    }

    @Test
    void aWaitSaysWhatItSaw() {
        klamm.createTopic("empty", 1);
        var error = assertThrows(ControlException.class,
                () -> klamm.within(Duration.ofMillis(500)).awaitRecords("empty", 5));
        assertEquals("wait timed out after 0.5 s: topic empty has 0 of 5 committed records", error.getMessage());
        assertEquals(408, error.status());
        assertEquals(Map.of("topic", "empty", "records", 0L), error.saw());
    }
}
