package dev.klamm;

import static dev.klamm.StandardError.printedBy;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.fasterxml.jackson.databind.annotation.JsonNaming;
import dev.klamm.junit.KlammExtension;
import java.math.BigDecimal;
import java.net.URL;
import java.net.URLClassLoader;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.serialization.Serializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import tools.jackson.databind.json.JsonMapper;

/** Objects are written as the project would write them. */
class JacksonTest {
    private static final Instant NOON = Instant.parse("2026-03-04T12:00:00Z");

    @RegisterExtension
    static KlammExtension klamm = new KlammExtension(new Options().service(Service.REGISTRY).seedData(Map.of("schemas",
            List.of(Map.of("subject", "files-value", "schema", Map.of("type", "record", "name", "File", "fields",
                    List.of(Map.of("name", "data", "type", List.of("null", "bytes"))))),
                    Map.of("subject", "instants-value", "schema", Map.of("type", "record", "name", "Event", "fields",
                            List.of(Map.of("name", "at", "type",
                                    Map.of("type", "long", "logicalType", "timestamp-millis")))))))));

    public record Pay(@JsonProperty("order_id") String orderId) {
    }

    record Plain(String orderId, byte[] data) {
    }

    record Outer(Pay pay, Instant at, double large, BigDecimal small, byte[] data) {
    }

    record File(@JsonProperty("data") byte[] content) {
    }

    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME)
    interface Event {
    }

    record Paid(int cents) implements Event {
    }

    @JsonInclude(JsonInclude.Include.NON_NULL)
    static final class Bean {
        public String absent;
        @JsonIgnore
        public String secret = "x";

        public String getName() {
            return "Käse";
        }
    }

    enum Status { @JsonProperty("paid") PAID }

    @JsonNaming(PropertyNamingStrategies.SnakeCaseStrategy.class)
    record OfVersion2(String orderId) {
    }

    private static String written(Object value) {
        klamm.produce("written", value);
        List<TopicRecord> records = klamm.records("written");
        return new String(records.get(records.size() - 1).value(), UTF_8);
    }

    @Test
    void annotatedObjectsAreWrittenAndFoundAsJacksonWritesThem() {
        var outer = new Outer(new Pay("a"), NOON, 1e10, new BigDecimal("0.10"), new byte[] {-1});
        for (Object value : List.of(new Pay("b"), outer, new Paid(1), new Bean(), Map.of(Status.PAID, Status.PAID))) {
            assertEquals(new JsonMapper().writeValueAsString(value), written(value));
            RecordQuery query = RecordQuery.of("written").where(Map.of("value", value)).count(0);
            assertEquals(1, klamm.records(query).size(), value::toString);
        }
    }

    @Test
    void theAnnotationsOfVersion2SelectIt() throws Exception {
        var value = new OfVersion2("a");
        assertEquals(new com.fasterxml.jackson.databind.ObjectMapper().writeValueAsString(value), written(value));
    }

    @Test
    void version2WritesATimeWithoutItsModule() {
        @JsonNaming(PropertyNamingStrategies.SnakeCaseStrategy.class)
        record Timed(Instant paidAt) {
        }

        assertEquals("{\"paid_at\":\"2026-03-04T12:00:00Z\"}", written(new Timed(NOON)));
    }

    @Test
    void otherObjectsAreWrittenWithoutJackson() {
        assertEquals("{\"orderId\":\"a\",\"data\":{\"base64\":\"/w==\"}}", written(new Plain("a", new byte[] {-1})));
    }

    @Test
    void annotationsWithoutDatabindGetAWarning() throws Exception {
        URL[] path = Stream.of(Pay.class, JsonProperty.class)
                .map(type -> type.getProtectionDomain().getCodeSource().getLocation()).toArray(URL[]::new);
        try (var loader = new URLClassLoader(path, ClassLoader.getPlatformClassLoader())) {
            Object pay = loader.loadClass(Pay.class.getName()).getConstructor(String.class).newInstance("a");
            String printed = printedBy(() -> assertEquals("{\"orderId\":\"a\"}", written(pay)));
            assertTrue(printed.contains("jackson-databind is not on the class path"), printed);
        }
    }

    @Test
    void aSerializerCanAddHeaders() {
        Serializer<String> serializer = new Serializer<>() {
            @Override
            public byte[] serialize(String topic, String data) {
                throw new UnsupportedOperationException();
            }

            @Override
            public byte[] serialize(String topic, Headers headers, String data) {
                headers.add("__TypeId__", topic.getBytes(UTF_8));
                return data.getBytes(UTF_8);
            }
        };
        klamm.produce(Batch.to("typed").value("tea", serializer));
        assertTrue(klamm.records("typed").toString().contains("value='tea', headers=[__TypeId__='typed']"));
        assertThrows(IllegalArgumentException.class, () -> Batch.to("typed").value("key", "value"));
    }

    @Test
    void aTimeIsFoundInAnotherSpellingButAStringIsNot() {
        klamm.produce("times", Map.of("at", "2026-03-04T13:00:00.000+01:00"));
        RecordQuery times = RecordQuery.of("times").count(0);
        assertEquals(1, klamm.records(times.where(Map.of("value", Map.of("at", NOON)))).size());
        assertEquals(0, klamm.records(times.where(Map.of("value", Map.of("at", NOON.toString())))).size());
    }

    @Test
    void aTimeIsCutOffForAnAvroField() {
        klamm.produce(Batch.to("instants").value(Map.of("at", NOON.plusNanos(3_999_999))).valueSchema("latest"));
        assertEquals(Map.of("at", "2026-03-04T12:00:00.003Z"), klamm.decodedRecords("instants").get(0).get("value"));
    }

    @Test
    void bytesFitAnAvroField() {
        for (Object file : List.of(Map.of("data", new byte[] {-1}), new File(new byte[] {-1}))) {
            klamm.produce(Batch.to("files").value(file).valueSchema("latest"));
        }
        klamm.decodedRecords("files").forEach(row -> assertEquals(Map.of("data", "\u00ff"), row.get("value")));
        var where = Map.of("value", Map.of("data", new byte[] {-1}));
        assertEquals(2, klamm.records(RecordQuery.of("files").where(where)).size());
    }
}
