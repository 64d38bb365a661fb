package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;

import java.util.List;
import org.apache.kafka.common.config.ConfigResource;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaZKBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;

/** The attributes that only Spring for Apache Kafka 3 has. It passes on Spring's broker too. */
@EmbeddedKafka(kraft = false, controlledShutdown = true, ports = 29486, zookeeperPort = 29487,
        zkConnectionTimeout = 20000, zkSessionTimeout = 21000)
class ZooKeeperAttributesTest {
    @Test
    void eachAttributeIsTaken(EmbeddedKafkaBroker injected) throws Exception {
        var broker = assertInstanceOf(EmbeddedKafkaZKBroker.class, injected);
        assertEquals("127.0.0.1:29486", broker.getBrokersAsString());
        assertEquals(29487, broker.getZkPort());
        assertEquals("127.0.0.1:29487", broker.getZookeeperConnectionString());
        assertEquals("127.0.0.1:29487", System.getProperty(EmbeddedKafkaZKBroker.SPRING_EMBEDDED_ZOOKEEPER_CONNECT));
        var resource = new ConfigResource(ConfigResource.Type.BROKER, "0");
        var settings = broker.doWithAdminFunction(admin -> admin.describeConfigs(List.of(resource)).all());
        assertEquals("true", settings.get().get(resource).get("controlled.shutdown.enable").value());
    }
}
