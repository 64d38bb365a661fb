package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.BiConsumer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

/** The broker as a bean, with placeholders and mostly default attributes. It passes on Spring's broker too. */
@SpringJUnitConfig
@DirtiesContext
@TestPropertySource(properties = {"shop.topic=orders", "shop.hours=7"})
@EmbeddedKafka(value = 1, topics = {"${shop.topic}", "refunds"}, adminTimeout = 60,
        brokerProperties = {"log.retention.hours=${shop.hours}", "offsets.topic.num.partitions=1"})
class ContextTest {
    @Autowired
    private EmbeddedKafkaBroker broker;

    @Configuration
    static class Empty {
    }

    @Test
    void defaultsAndPlaceholders(ApplicationContext context) throws Exception {
        assertSame(broker, context.getBean(EmbeddedKafkaBroker.BEAN_NAME));
        assertEquals(Set.of("orders", "refunds"), broker.getTopics());
        assertEquals(2, broker.getPartitionsPerTopic());
        assertEquals(broker.getBrokersAsString(), System.getProperty("spring.kafka.bootstrap-servers"));
        var resource = new ConfigResource(ConfigResource.Type.BROKER, "0");
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", broker.getBrokersAsString()))) {
            assertEquals(2, admin.describeTopics(List.of("orders")).allTopicNames().get().get("orders").partitions()
                    .size());
            assertEquals("7", admin.describeConfigs(List.of(resource)).all().get().get(resource)
                    .get("log.retention.hours").value());
        }
    }

    @Test
    void eachWayToConsumeAssignsAndSeeks() throws Exception {
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker))) {
            producer.send(new ProducerRecord<>("orders", 0, 1, "tea")).get();
        }
        consumes(2, 0, (broker, consumer) -> broker.consumeFromAnEmbeddedTopic(consumer, "orders"));
        consumes(2, 1, (broker, consumer) -> broker.consumeFromAnEmbeddedTopic(consumer, true, "orders"));
        consumes(4, 0, (broker, consumer) -> broker.consumeFromEmbeddedTopics(consumer, "orders", "refunds"));
        consumes(2, 1, (broker, consumer) -> broker.consumeFromEmbeddedTopics(consumer, true, "orders"));
        consumes(4, 0, (broker, consumer) -> broker.consumeFromAllEmbeddedTopics(consumer));
        consumes(4, 1, (broker, consumer) -> broker.consumeFromAllEmbeddedTopics(consumer, true));
    }

    @SuppressWarnings("removal")
    private void consumes(int partitions, long position, BiConsumer<EmbeddedKafkaBroker, Consumer<?, ?>> way) {
        try (var consumer = new KafkaConsumer<>(KafkaTestUtils.consumerProps("billing", "false", broker))) {
            way.accept(broker, consumer);
            assertEquals(partitions, consumer.assignment().size());
            assertEquals(position, consumer.position(new TopicPartition("orders", 0)));
        }
    }
}
