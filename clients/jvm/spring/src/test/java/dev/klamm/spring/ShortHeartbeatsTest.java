package dev.klamm.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.List;
import java.util.Map;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

@SpringJUnitConfig
@DirtiesContext
@EmbeddedKafka(topics = "orders")
class ShortHeartbeatsTest {
    @Configuration
    @EnableKafka
    static class Shop {
        private static ConcurrentKafkaListenerContainerFactory<String, String> factory(Map<String, Object> settings) {
            var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
            factory.setConsumerFactory(
                    new DefaultKafkaConsumerFactory<>(settings, StringDeserializer::new, StringDeserializer::new));
            return factory;
        }

        @Bean
        ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory(
                EmbeddedKafkaBroker broker) {
            return factory(Map.of("bootstrap.servers", broker.getBrokersAsString()));
        }

        @Bean
        ConcurrentKafkaListenerContainerFactory<String, String> slow(EmbeddedKafkaBroker broker) {
            return factory(Map.of("bootstrap.servers", broker.getBrokersAsString(), "heartbeat.interval.ms", 2000));
        }

        @Bean
        ConcurrentKafkaListenerContainerFactory<String, String> foreign(EmbeddedKafkaBroker broker) {
            return factory(Map.of("bootstrap.servers", List.of("127.0.0.1:1", "kafka.invalid:" + port(broker))));
        }

        @Bean
        ConcurrentKafkaListenerContainerFactory<String, String> aliased(EmbeddedKafkaBroker broker) {
            String host = broker.getBrokersAsString().startsWith("localhost") ? "127.0.0.1" : "localhost";
            return factory(Map.of("bootstrap.servers", List.of(host + ":" + port(broker))));
        }

        private static String port(EmbeddedKafkaBroker broker) {
            return broker.getBrokersAsString().replaceAll(".*:", "");
        }

        @KafkaListener(id = "plain", topics = "orders")
        @KafkaListener(id = "own", topics = "orders", properties = "heartbeat.interval.ms=1000")
        @KafkaListener(id = "modern", topics = "orders", properties = "group.protocol=consumer")
        @KafkaListener(id = "slow", topics = "orders", containerFactory = "slow")
        @KafkaListener(id = "aliased", topics = "orders", containerFactory = "aliased", autoStartup = "false")
        @KafkaListener(id = "foreign", topics = "orders", containerFactory = "foreign", autoStartup = "false")
        void charge(String order) {
        }
    }

    @Autowired
    private KafkaListenerEndpointRegistry registry;

    private String interval(String id) {
        return registry.getListenerContainer(id).getContainerProperties().getKafkaConsumerProperties()
                .getProperty("heartbeat.interval.ms");
    }

    @Test
    void aListenerWithoutAnIntervalGetsAShortOne() {
        assertEquals("100", interval("plain"));
        assertEquals("100", interval("aliased"));
    }

    @Test
    void theApplicationsIntervalStays() {
        assertEquals("1000", interval("own"));
        assertNull(interval("slow"));
    }

    @Test
    void theConsumerProtocolAndOtherClustersGetNone() {
        assertNull(interval("modern"));
        assertNull(interval("foreign"));
    }
}
