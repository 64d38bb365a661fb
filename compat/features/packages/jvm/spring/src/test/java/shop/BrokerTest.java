package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.utils.AppInfoParser;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;

/** The attributes and methods that all versions of Spring have. It passes on Spring's broker too. */
@EmbeddedKafka(count = 3, partitions = 4, topics = "orders", bootstrapServersProperty = "shop.servers",
        brokerProperties = {"auto.offset.reset=earliest", "log.retention.hours=5", "log.dir=unused"},
        brokerPropertiesLocation = "classpath:broker.properties")
class BrokerTest {
    private static Admin admin(EmbeddedKafkaBroker broker) {
        return Admin.create(Map.of("bootstrap.servers", broker.getBrokersAsString()));
    }

    private static boolean isKraft(EmbeddedKafkaBroker broker) {
        return broker instanceof EmbeddedKafkaKraftBroker;
    }

    @Test
    void theChosenBrokerRuns(EmbeddedKafkaBroker broker) {
        String parent = broker.getClass().getSuperclass().getName();
        assertEquals(!Boolean.getBoolean("kafka"), parent.startsWith("dev.klamm"));
    }

    @Test
    void idsAndAddresses(EmbeddedKafkaBroker broker) throws Exception {
        String host = isKraft(broker) ? "localhost" : "127.0.0.1";
        try (Admin admin = admin(broker)) {
            List<Node> nodes = admin.describeCluster().nodes().get().stream().sorted((a, b) -> a.id() - b.id())
                    .toList();
            assertEquals(List.of(0, 1, 2), nodes.stream().map(Node::id).toList());
            assertEquals("localhost", nodes.get(0).host());
            assertEquals(nodes.stream().map(node -> host + ":" + node.port()).toList(),
                    List.of(broker.getBrokersAsString().split(",")));
        }
        assertEquals(broker.getBrokersAsString(), System.getProperty("shop.servers"));
        assertEquals(broker.getBrokersAsString(), System.getProperty("spring.embedded.kafka.brokers"));
    }

    @Test
    void settings(EmbeddedKafkaBroker broker) throws Exception {
        boolean isKraft = isKraft(broker);
        Map<String, Object> expected = new HashMap<>(Map.of("log.retention.hours", 5, "message.max.bytes", 500000,
                "num.partitions", 4, "default.replication.factor", isKraft ? 1 : 3,
                "offsets.topic.replication.factor", isKraft ? 3 : 1, "offsets.topic.num.partitions", isKraft ? 50 : 5,
                "transaction.state.log.min.isr", 2, "group.initial.rebalance.delay.ms", 0,
                "controlled.shutdown.enable", isKraft, "replica.lag.time.max.ms", 30000));
        expected.put("transaction.state.log.replication.factor", 3);
        expected.put("log.message.timestamp.after.max.ms",
                AppInfoParser.getVersion().startsWith("3.") ? Long.MAX_VALUE : 3600000);
        var resource = new ConfigResource(ConfigResource.Type.BROKER, "0");
        try (Admin admin = admin(broker)) {
            Config actual = admin.describeConfigs(List.of(resource)).all().get().get(resource);
            expected.forEach((name, value) -> assertEquals(value.toString(), actual.get(name).value(), name));
            assertTrue(actual.get("listeners").value().startsWith(isKraft ? "EXTERNAL://" : "PLAINTEXT://"));
        }
    }

    @Test
    void topics(EmbeddedKafkaBroker broker) {
        assertEquals(4, broker.getPartitionsPerTopic());
        broker.addTopics(new NewTopic("placed", Map.of(0, List.of(0, 1))));
        Map<String, Exception> results = broker.addTopicsWithResults("placed", "new");
        assertEquals(TopicExistsException.class, results.get("placed").getCause().getClass());
        assertNull(results.get("new"));
        assertThrows(KafkaException.class, () -> broker.addTopics("not valid"));
        assertEquals(Set.of("orders", "placed", "new"), broker.getTopics());
        assertThrows(IllegalArgumentException.class, () -> broker.addTopics(new NewTopic("new", 1, (short) 1)));
        assertThrows(IllegalArgumentException.class,
                () -> broker.addTopicsWithResults(new NewTopic("wide", 1, (short) 4)));
        assertFalse(broker.getTopics().contains("not valid"));
    }

    @Test
    @SuppressWarnings("removal")
    void consumers(EmbeddedKafkaBroker broker) throws Exception {
        var settings = KafkaTestUtils.consumerProps("billing", "false", broker);
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker));
                var consumer = new KafkaConsumer<Integer, String>(settings)) {
            producer.send(new ProducerRecord<>("orders", "tea")).get();
            broker.consumeFromAnEmbeddedTopic(consumer, "orders");
            assertEquals(4, consumer.assignment().size());
            assertEquals("tea", KafkaTestUtils.getSingleRecord(consumer, "orders").value());
            assertThrows(IllegalStateException.class, () -> broker.consumeFromEmbeddedTopics(consumer, "unknown"));
        }
    }

    @Test
    void twoKraftBrokersWithOnePortBothStart(EmbeddedKafkaBroker broker) {
        String address = broker.getBrokersAsString().split(",")[0];
        var second = new EmbeddedKafkaKraftBroker(1, 1).kafkaPorts(Integer.parseInt(address.split(":")[1]));
        second.afterPropertiesSet();
        try {
            assertNotEquals(address.split(":")[1], second.getBrokersAsString().split(":")[1]);
        } finally {
            second.destroy();
            System.setProperty("spring.embedded.kafka.brokers", broker.getBrokersAsString());
        }
    }
}
