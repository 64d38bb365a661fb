package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.klamm.junit.KlammExtension;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class ValuesTest {
    @RegisterExtension
    static KlammExtension klamm = new KlammExtension();

    private static TopicRecord with(String value) {
        return new TopicRecord("orders", 0, 0, Instant.EPOCH, null, value.getBytes(UTF_8), List.of());
    }

    @Test
    void aRecordEqualsItselfAndShowsItsContent() {
        klamm.produce(Batch.to("same").key(new byte[] {-1, 0}).value("Käse").header("from", "web")
                .timestamp(Instant.ofEpochSecond(5)));
        assertEquals(Set.copyOf(klamm.records("same")), Set.copyOf(klamm.records("same")));
        assertNotEquals(with("tea"), with("milk"));
        assertEquals("[TopicRecord[topic=same, partition=0, offset=0, timestamp=1970-01-01T00:00:05Z, key=0xff00, "
                + "value='Käse', headers=[from='web']]]", klamm.records("same").toString());
    }

    @Test
    void whatWasWrittenComesBack() {
        var order = Map.of("cups", 2, "price", 3.5, "ids", List.of(1L << 31, BigInteger.TWO.pow(63)));
        klamm.produce("json", order);
        assertEquals(order, klamm.records("json").get(0).valueJson());
        assertNull(klamm.records("json").get(0).keyJson());
        var exact = Json.object(klamm.jsonRecords(RecordQuery.of("json")).get(0).get("value"));
        assertEquals(List.of(2L, new BigDecimal("3.5")), List.of(exact.get("cups"), exact.get("price")));
    }

    @Test
    void anApplicationsInvalidJsonIsAnError() {
        for (String text : List.of("tea", "[1 2]", "[1,]", "{\"a\" 1}", "{\"a\": 1,}", "{} {}", "01", "+1")) {
            String message = assertThrows(IllegalArgumentException.class, with(text)::valueJson, text).getMessage();
            assertTrue(message.contains("'" + text + "' at offset 0 of orders-0"), message);
        }
    }

    @Test
    void kafkasSerializersFit() {
        try (var writer = new IntegerSerializer(); var reader = new IntegerDeserializer()) {
            klamm.produce(Batch.to("numbers").key(7, writer::serialize).value(350, writer::serialize));
            TopicRecord record = klamm.records("numbers").get(0);
            assertEquals(Integer.valueOf(7), record.keyAs(reader::deserialize));
            assertEquals(Integer.valueOf(350), record.valueAs(reader::deserialize));
        }
    }
}
