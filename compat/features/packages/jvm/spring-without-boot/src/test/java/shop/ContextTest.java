package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.klamm.spring.KlammBroker;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.bean.override.convention.TestBean;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

/** Uses the features of spring-test, whose version the project leaves to klamm-spring. */
@SpringJUnitConfig
@EmbeddedKafka(topics = "orders")
@DirtiesContext
class ContextTest {
    private static final BlockingQueue<String> CHARGED = new LinkedBlockingQueue<>();

    @TestBean
    private Integer price;

    static Integer price() {
        return 3;
    }

    @DynamicPropertySource
    static void properties(DynamicPropertyRegistry registry) {
        registry.add("shop.group", () -> "billing");
    }

    @Configuration
    @EnableKafka
    static class Shop {
        @Bean
        Integer price() {
            return 5;
        }

        @Bean
        @SuppressWarnings("removal")
        ConcurrentKafkaListenerContainerFactory<Integer, String> kafkaListenerContainerFactory(
                EmbeddedKafkaBroker broker, @Value("${shop.group}") String group) {
            var factory = new ConcurrentKafkaListenerContainerFactory<Integer, String>();
            factory.setConsumerFactory(
                    new DefaultKafkaConsumerFactory<>(KafkaTestUtils.consumerProps(group, "false", broker)));
            return factory;
        }

        @KafkaListener(topics = "orders")
        void charge(String order) {
            CHARGED.add(order);
        }
    }

    @Test
    void anOrderIsCharged(@Autowired EmbeddedKafkaBroker broker) throws InterruptedException {
        KlammBroker.of(broker).produce("orders", "tea");
        assertEquals("tea", CHARGED.poll(60, TimeUnit.SECONDS));
        KlammBroker.of(broker).awaitLag("billing", 0);
    }

    @Nested
    class Prices {
        @Test
        void aBeanIsReplaced(@Autowired Integer injected) {
            assertEquals(3, injected);
        }
    }
}
