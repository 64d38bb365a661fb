package dev.klamm;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.klamm.junit.KlammExtension;
import java.io.IOException;
import java.net.Socket;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class DataTest {
    private record Order(int cups, List<String> extras) {
    }

    private static final byte[] BINARY = {-1};

    @RegisterExtension
    static KlammExtension klamm = new KlammExtension(new Options().service(Service.REGISTRY)
            .topic("prices", Map.of("partitions", 2, "records", List.of(Map.of("value", BINARY, "partition", 1))))
            .seedData(Map.of("schemas", List.of(Map.of("subject", "payments-value", "schema", "\"long\""))))
            .fault(Rule.run("produce", Map.of("topic", "pings", "value", BINARY)).clientId("t").times(1)));

    @BeforeEach
    void reset() {
        klamm.reset();
    }

    /** Sends an ApiVersions request with the client id "t", and waits for the response. */
    private static void ping() throws IOException {
        String[] address = klamm.bootstrapServers().split(":");
        try (Socket socket = new Socket(address[0], Integer.parseInt(address[1]))) {
            socket.getOutputStream().write(HexFormat.of().parseHex("0000000b0012000000000001000174"));
            assertEquals(0, socket.getInputStream().read());
        }
    }

    @Test
    void recordsKeepTheirBytesAndJson() {
        assertArrayEquals(BINARY, klamm.records(RecordQuery.of("prices").partition(1)).get(0).value());
        Instant time = Instant.ofEpochMilli(5000);
        assertEquals(List.of(new Produced.Written(0, 0, time)), klamm.produce(Batch.to("orders").key("alice")
                .value(new Order(2, List.of("milk"))).header("a", BINARY).header("a", null).timestamp(time)).records());
        klamm.produce("orders", "bob", null);
        assertEquals(12, klamm.produce(Batch.to("orders").values("tea", 7).gap(10)).records().get(0).offset());
        klamm.produce(Batch.to("orders").record("eve", new int[] {1}).partition(0));
        assertEquals(Arrays.asList("{\"cups\":2,\"extras\":[\"milk\"]}", null, "tea", "7", "[1]"),
                klamm.records(RecordQuery.of("orders").count(5)).stream().map(TopicRecord::valueText).toList());
        var filter = Map.of("value", Map.of("cups", 2), "headers", Map.of("a", BINARY));
        assertEquals(List.of(Map.of("cups", 2L, "extras", List.of("milk"))),
                klamm.jsonRecords(RecordQuery.of("orders").where(filter)).stream().map(row -> row.get("value"))
                        .toList());
        assertThrows(IllegalArgumentException.class, () -> klamm.produce("orders", new Object()));

        klamm.produce(Batch.to("payments").key(1).keySchema(1).value(350).valueSchema("latest"));
        klamm.produce(Batch.to("payments").value(BINARY).valueSchema("latest").serialize(false));
        assertEquals(350L, klamm.decodedRecords(RecordQuery.of("payments")).get(0).get("value"));
        assertEquals(1L, klamm.decodedRecords(RecordQuery.of("payments"), row -> row.containsKey("error")).get(0)
                .get("offset"));
    }

    @Test
    void aPredicatePolls() {
        klamm.run(() -> {
            Batch open = Batch.to("late").transaction(Batch.Transaction.OPEN);
            klamm.abortTransaction(klamm.produce(open.value("tea")).transactionalId());
            klamm.commitTransaction(klamm.produce(open.value("milk")).transactionalId());
        });
        assertEquals("milk", klamm.records(RecordQuery.of("late"), record -> true).get(0).valueText());
        var error = assertThrows(ControlException.class,
                () -> klamm.within(Duration.ofMillis(200)).jsonRecords(RecordQuery.of("late"), row -> false));
        assertTrue(error.getMessage().startsWith("records timed out after 0.2 s: topic late has 0 of 1 matching "
                + "records, among 1 committed records; the last one has the key null and the value 'milk'"));
        assertEquals(408, error.status());
        assertTrue(klamm.report().contains(" failed: timed out after 0.2 s: topic late has 0 of 1 matching"));
    }

    @Test
    void topicsAndOffsets() {
        klamm.produce(Batch.to("stock").values(1, 2, 3));
        assertEquals(3, klamm.seek("billing", "stock", Position.time(Instant.ofEpochMilli(1))).lag());
        klamm.seek("billing", "stock", 0, Position.offset(1));
        klamm.addPartitions("stock", 2);
        assertEquals(List.of(new GroupOffsets.Partition("stock", 0, 1L, 2, 3),
                new GroupOffsets.Partition("stock", 1, null, 0, 0)), klamm.offsets("billing").partitions());
        klamm.deleteRecords("stock", 0, 2);
        klamm.note("the database is down", true, null);
        Report report = klamm.reportDetails(Instant.EPOCH);
        assertEquals(List.of("the database is down"), report.causes());
        assertEquals(List.of(), report.observations());
        assertTrue(report.topics().contains(new Report.Topic("stock", 2, 1, true)), report.text());
        assertEquals("Empty", report.groups().get(0).state());
        assertEquals(1, klamm.advance(Duration.ofDays(8)).expiredOffsets());
        klamm.deleteTopic("stock");
        assertEquals(404, assertThrows(ControlException.class, () -> klamm.deleteRecords("stock")).status());
    }

    @Test
    void requestsAndFailures() throws IOException {
        ping();
        assertArrayEquals(BINARY, klamm.records("pings").get(0).value());
        RequestLog.Entry entry = klamm.requests(RequestQuery.of("ApiVersions").clientId("t")
                .node(klamm.nodes().get(0).id()).since(Instant.EPOCH)).requests().get(0);
        assertEquals(0L, entry.response().get("error_code"));
        assertFalse(entry.responseTime().isBefore(entry.time()));
        assertEquals(new RequestLog(List.of(), 0), klamm.requests(RequestQuery.all().topic("a").group("b")));
        Fault failing = klamm.fault(Rule.run("delete_topic absent").clientId("t").optional());
        ping();
        assertTrue(assertThrows(AssertionError.class, failing::close).getMessage().contains("its control failed"));
        assertEquals(409, assertThrows(ControlException.class, () -> klamm.expireTokens("*")).status());
        klamm.outage();
        assertTrue(klamm.within(Duration.ZERO).report().contains("nodes that are not running"));
        klamm.endOutage();
        assertEquals(1, klamm.records("pings").size());
    }
}
