package shop;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.quarkus.test.common.QuarkusTestResource;
import io.quarkus.test.junit.QuarkusTest;
import io.quarkus.test.kafka.InjectKafkaCompanion;
import io.quarkus.test.kafka.KafkaCompanionResource;
import io.smallrye.reactive.messaging.kafka.companion.KafkaCompanion;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.time.Duration;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;

/** Uses only what Quarkus offers, as a test written for Dev Services does. */
@QuarkusTest
@QuarkusTestResource(value = KafkaCompanionResource.class, restrictToAnnotatedClass = true)
class ReceiptsTest {
    @InjectKafkaCompanion
    KafkaCompanion companion;

    @Test
    void aPaymentGetsAReceipt() {
        companion.produceStrings().fromRecords(new ProducerRecord<>("payments", "tea")).awaitCompletion();
        var receipts = companion.consumeStrings().fromTopics("receipts", 1).awaitCompletion(Duration.ofMinutes(2));
        assertEquals("paid tea", receipts.getFirstRecord().value());
    }

    @Test
    @EnabledIfSystemProperty(named = "klamm.registry", matches = "true")
    void theCompanionHasTheRegistry() throws IOException {
        URI subjects = URI.create(companion.getCommonClientConfig().get("schema.registry.url") + "/subjects");
        try (InputStream response = subjects.toURL().openStream()) {
            assertEquals("[]", new String(response.readAllBytes(), UTF_8));
        }
    }

    @Test
    void theConfiguredTopicsExist() {
        var topics = companion.topics().describe("wide", "with.dots");
        assertEquals(6, topics.get("wide").partitions().size());
        assertEquals(2, topics.get("with.dots").partitions().size());
    }
}
