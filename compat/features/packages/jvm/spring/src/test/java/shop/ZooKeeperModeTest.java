package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.net.ConnectException;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import javax.security.auth.login.Configuration;
import org.apache.kafka.clients.admin.Admin;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.kafka.test.EmbeddedKafkaZKBroker;
import org.springframework.kafka.test.core.BrokerAddress;

/** The broker of Spring for Apache Kafka 3 with `kraft = false`. It passes on Spring's broker too. */
class ZooKeeperModeTest {
    private static final String JAAS_FILE = "java.security.auth.login.config";
    private static final String PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required ";

    @Test
    void brokersOnFixedPortsAreBouncedAndRestarted() throws Exception {
        var broker = new EmbeddedKafkaZKBroker(2, true).kafkaPorts(29480, 29476);
        broker.afterPropertiesSet();
        try {
            assertEquals("127.0.0.1:29480,127.0.0.1:29476", broker.getBrokersAsString());
            assertEquals(broker.getBrokerAddresses()[1], broker.getBrokerAddress(1));
            broker.bounce(new BrokerAddress("localhost", 29476));
            assertThrows(ConnectException.class, () -> new Socket("127.0.0.1", 29476).close());
            broker.restart(1);
            broker.restart(0);
            new Socket("127.0.0.1", 29476).close();
        } finally {
            broker.destroy();
        }
        assertNull(System.getProperty("spring.embedded.kafka.brokers"));
    }

    @Test
    void aSaslListenerUsesTheJaasFileAndIsNotTheBootstrapServer(@TempDir Path folder) throws Exception {
        Path file = Files.writeString(folder.resolve("jaas.conf"),
                "KafkaServer { " + PLAIN + "user_ann=\"${shop.password}\"; };");
        System.setProperty("shop.password", "green tea");
        System.setProperty(JAAS_FILE, file.toString());
        Configuration.setConfiguration(null);
        var broker = new EmbeddedKafkaZKBroker(1);
        broker.brokerProperties(Map.of("listeners", "SASL_PLAINTEXT://localhost:29483,PLAINTEXT://localhost:0",
                "sasl.enabled.mechanisms", "PLAIN")).afterPropertiesSet();
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", "localhost:29483",
                "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN",
                "sasl.jaas.config", PLAIN + "username=\"ann\" password=\"green tea\";"))) {
            assertEquals(29483, admin.describeCluster().nodes().get().iterator().next().port());
            assertNotEquals(29483, broker.getBrokerAddresses()[0].getPort());
            broker.addTopics("orders");
        } finally {
            broker.destroy();
            System.clearProperty(JAAS_FILE);
            Configuration.setConfiguration(null);
        }
    }
}
