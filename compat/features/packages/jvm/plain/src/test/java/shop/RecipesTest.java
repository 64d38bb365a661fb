package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.klamm.Fault;
import dev.klamm.Options;
import dev.klamm.Rule;
import dev.klamm.TopicRecord;
import dev.klamm.junit.KlammExtension;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class RecipesTest {
    @RegisterExtension
    KlammExtension klamm = new KlammExtension(new Options().topics("orders"));

    private void send(String... orders) {
        try (var producer = new KafkaProducer<>(
                klamm.clientProperties(), new StringSerializer(), new StringSerializer())) {
            for (String order : orders) {
                producer.send(new ProducerRecord<>("orders", order));
            }
        }
    }

    private KafkaConsumer<String, String> consumer(String clientId) {
        Map<String, Object> settings = klamm.clientProperties();
        settings.putAll(Map.of("group.id", "billing", "client.id", clientId, "enable.auto.commit", false,
                "auto.offset.reset", "earliest"));
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        return consumer;
    }

    private static List<String> readUntil(KafkaConsumer<String, String> consumer, String last) {
        List<String> orders = new ArrayList<>();
        for (int polls = 0; polls < 300 && !orders.contains(last); polls++) {
            consumer.poll(Duration.ofMillis(100)).forEach(record -> orders.add(record.value()));
        }
        return orders;
    }

    @Test
    void aLostResponseLeavesNoDuplicate() {
        klamm.fault(Rule.loseResponse().api("Produce").topic("orders"));
        send("tea");
        assertEquals(List.of("tea"), klamm.records("orders").stream().map(TopicRecord::valueText).toList());
    }

    @Test
    void theSuccessorOfADeadMemberGetsItsBatch() {
        send("tea", "milk");
        try (var first = consumer("first"); var second = consumer("second")) {
            readUntil(first, "milk");
            Fault silence = klamm.fault(Rule.hold().clientId("first").onRequest().times(0).optional());
            klamm.expel("billing");
            assertEquals(List.of("tea", "milk"), readUntil(second, "milk"));
            second.commitSync();
            klamm.awaitLag("billing", 0);
            silence.clear();
        }
    }

    @Test
    void retentionDeletesOrdersAfterAWeek() {
        send("too old");
        assertEquals(1, klamm.advance(Duration.ofDays(8)).deletedRecords());
        send("milk");
        try (var consumer = consumer("late")) {
            assertEquals(List.of("milk"), readUntil(consumer, "milk"));
        }
    }
}
