package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;

/** The methods of a KRaft broker that is created with `new`. It passes on Spring's broker too. */
class KraftTest {
    @Test
    void beforeStartup() {
        var broker = new EmbeddedKafkaKraftBroker(2, 3, "orders");
        assertEquals(Set.of("orders"), broker.getTopics());
        assertEquals(3, broker.getPartitionsPerTopic());
        assertThrows(IllegalArgumentException.class, () -> broker.kafkaPorts(0));
        assertThrows(IllegalArgumentException.class, () -> broker.addTopics("refunds"));
        assertThrows(IllegalArgumentException.class, () -> broker.addTopicsWithResults("refunds"));
        broker.destroy();
    }

    @Test
    void fromStartupToShutdown() throws Exception {
        var broker = new EmbeddedKafkaKraftBroker(1, 3, "orders");
        broker.brokerProperty("log.retention.hours", "4").brokerListProperty("kraft.servers");
        broker.adminTimeout(30);
        broker.setAdminTimeout(60);
        broker.afterPropertiesSet();
        try {
            String servers = broker.getBrokersAsString();
            broker.afterPropertiesSet();
            assertEquals(servers, broker.getBrokersAsString());
            assertEquals(servers, System.getProperty("kraft.servers"));

            broker.addTopics("refunds", "refunds");
            broker.doWithAdmin(admin -> admin.createTopics(List.of(new NewTopic("unlisted", 1, (short) 1))));
            Map<String, Exception> results = broker.addTopicsWithResults(new NewTopic("unlisted", 1, (short) 1),
                    new NewTopic("receipts", 1, (short) 1));
            assertEquals(TopicExistsException.class, results.get("unlisted").getCause().getClass());
            assertNull(results.get("receipts"));
            assertEquals(Set.of("orders", "refunds", "unlisted", "receipts"), broker.getTopics());

            var resource = new ConfigResource(ConfigResource.Type.BROKER, "0");
            var settings = broker.doWithAdminFunction(admin -> admin.describeConfigs(List.of(resource)).all());
            Config actual = settings.get().get(resource);
            Map.of("log.retention.hours", "4", "num.partitions", "3", "default.replication.factor", "1",
                    "offsets.topic.num.partitions", "50", "offsets.topic.replication.factor", "1",
                    "group.initial.rebalance.delay.ms", "0", "auto.create.topics.enable", "true")
                    .forEach((name, value) -> assertEquals(value, actual.get(name).value(), name));
        } finally {
            broker.destroy();
        }
        broker.destroy();
    }
}
