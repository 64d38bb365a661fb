package dev.klamm.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import dev.klamm.Klamm;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.springframework.kafka.test.EmbeddedKafkaZKBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;

@EmbeddedKafka(topics = "orders", partitions = 3, adminTimeout = 60,
        brokerProperties = {"log.dir=unused", "log.retention.hours=1"})
class KlammBrokerTest {
    private static List<Integer> ids(EmbeddedKafkaBroker broker) {
        return KlammBroker.of(broker).nodes().stream().map(Klamm.Node::id).toList();
    }

    /** Below the range from which the system assigns ports, so that no connection takes one meanwhile. */
    private static int freePorts() {
        for (int first = 20000 + (int) (ProcessHandle.current().pid() % 5000) * 2; first < 32000; first += 2) {
            try {
                new ServerSocket(first, 1, InetAddress.getLoopbackAddress()).close();
                new ServerSocket(first + 1, 1, InetAddress.getLoopbackAddress()).close();
                return first;
            } catch (IOException inUse) {
                continue;
            }
        }
        return fail("no free ports");
    }

    @Test
    void theAnnotationStartsKlamm(EmbeddedKafkaBroker broker) {
        assertEquals(List.of(0), ids(broker));
        assertFalse(Files.exists(Path.of("unused")));
        assertThrows(ClassNotFoundException.class, () -> Class.forName("kafka.server.KafkaConfig"));
        var settings = KafkaTestUtils.consumerProps(broker, "billing", false);
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker));
                var consumer = new KafkaConsumer<Integer, String>(settings)) {
            producer.send(new ProducerRecord<>("orders", "skipped"));
            producer.flush();
            broker.consumeFromAnEmbeddedTopic(consumer, true, "orders");
            assertEquals(3, consumer.assignment().size());
            producer.send(new ProducerRecord<>("orders", "tea"));
            assertEquals("tea", KafkaTestUtils.getSingleRecord(consumer, "orders").value());
            assertThrows(IllegalStateException.class, () -> broker.consumeFromAnEmbeddedTopic(consumer, "unknown"));
        }
    }

    @Test
    void topicsAreAdded(EmbeddedKafkaBroker broker) {
        broker.addTopics(new NewTopic("one", 1, (short) 1));
        Map<String, Exception> results = broker.addTopicsWithResults("one", "two");
        assertTrue(results.get("one").getMessage().contains("TopicExistsException"));
        assertNull(results.get("two"));
        assertEquals(Set.of("orders", "one", "two"), broker.getTopics());
        assertThrows(KafkaException.class, () -> broker.addTopics("two"));
        assertThrows(IllegalArgumentException.class, () -> broker.addTopics(new NewTopic("three", 1, (short) 2)));
    }

    @Test
    void severalBrokersHaveFixedPorts() {
        int port = freePorts();
        var broker = new EmbeddedKafkaKraftBroker(2, 1, "orders");
        assertThrows(IllegalArgumentException.class, () -> broker.kafkaPorts(port));
        broker.kafkaPorts(port + 1, port).brokerListProperty("servers").afterPropertiesSet();
        try {
            assertEquals("localhost:" + (port + 1) + ",localhost:" + port, System.getProperty("servers"));
            assertEquals(List.of(0, 1), ids(broker));
        } finally {
            broker.destroy();
        }
    }

    @Test
    void aBrokerThatHasTheWantedStateIsNoError() throws Exception {
        var broker = new EmbeddedKafkaZKBroker(1);
        broker.afterPropertiesSet();
        try {
            broker.restart(0);
        } finally {
            broker.destroy();
        }
    }

    @Test
    void listenersFixThePort() {
        int port = freePorts();
        String address = "localhost:" + port;
        for (String listeners : List.of("PLAINTEXT://%s", "EXTERNAL://%s,CONTROLLER://localhost:0")) {
            for (KlammBroker broker : List.of(new EmbeddedKafkaKraftBroker(1, 1), new EmbeddedKafkaZKBroker(1))) {
                broker.brokerProperty("listeners", listeners.formatted(address)).afterPropertiesSet();
                try {
                    broker.addTopics("orders");
                    assertEquals(broker instanceof EmbeddedKafkaKraftBroker ? address : "127.0.0.1:" + port,
                            System.getProperty("spring.embedded.kafka.brokers"));
                } finally {
                    broker.destroy();
                }
            }
        }
    }
}
