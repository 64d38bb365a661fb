package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;

/** Runs without a Spring context, and calls a method that only spring-kafka-test 4 has. */
@EmbeddedKafka(topics = "orders", adminTimeout = 30)
class PlainTest {
    @Test
    void anOrderIsRead(EmbeddedKafkaBroker broker) throws Exception {
        var settings = KafkaTestUtils.consumerProps(broker, "billing", false);
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker));
                var consumer = new KafkaConsumer<Integer, String>(settings)) {
            producer.send(new ProducerRecord<>("orders", 0, 1, "tea")).get();
            broker.consumeFromAnEmbeddedTopic(consumer, "orders");
            assertEquals("tea", KafkaTestUtils.getSingleRecord(consumer, "orders").value());
            consumer.commitSync();
        }
        assertEquals(1, KafkaTestUtils.getCurrentOffset(broker.getBrokersAsString(), "billing", "orders", 0).offset());
    }
}
