package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonProperty;
import dev.klamm.Batch;
import dev.klamm.Klamm;
import dev.klamm.spring.KlammBroker;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.kafka.clients.admin.NewTopic;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.support.serializer.JsonSerializer;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;

/** The recipes of the Spring guide. The listener has a bug for the order "poison". */
@SpringBootTest(properties = {
    "spring.kafka.consumer.auto-offset-reset=earliest",
    "spring.kafka.consumer.value-deserializer=org.springframework.kafka.support.serializer.JsonDeserializer",
    "spring.kafka.consumer.properties.spring.json.trusted.packages=shop",
    "spring.kafka.producer.value-serializer=org.springframework.kafka.support.serializer.JsonSerializer"})
@EmbeddedKafka(kraft = true, brokerProperties = "klamm.lenient=true")
class RecipesTest {
    private static final List<String> CHARGED = new CopyOnWriteArrayList<>();

    private Klamm klamm;

    record Order(@JsonProperty("order_id") String id) {
    }

    @SpringBootApplication
    static class Shop {
        @Bean
        NewTopic prices() {
            return TopicBuilder.name("prices").partitions(3).compact().build();
        }

        @RetryableTopic
        @KafkaListener(topics = "orders", groupId = "billing")
        void charge(Order order) {
            if (order.id().equals("poison")) {
                throw new IllegalStateException("a bug");
            }
            CHARGED.add(order.id());
        }
    }

    @BeforeEach
    void reset(@Autowired EmbeddedKafkaBroker broker) {
        klamm = KlammBroker.of(broker);
        klamm.resetKeepingTopics();
        CHARGED.clear();
    }

    private void expectNoDeadLetterFor(String id) {
        klamm.produce(Batch.to("orders").value(new Order(id), new JsonSerializer<>()));
        klamm.within(Duration.ofMinutes(1)).expect("orders-dlt", List.of());
    }

    @Test
    void aCorrectListenerPasses() {
        expectNoDeadLetterFor("tea");
        assertEquals(List.of("tea"), CHARGED);
    }

    @Test
    void aBugShowsAfterAllBackOffs() {
        String failure = assertThrows(AssertionError.class, () -> expectNoDeadLetterFor("poison")).getMessage();
        assertTrue(failure.contains("a record that is not expected") && failure.contains("a bug"), failure);
    }

    @Test
    void theTopicOfABeanSurvivesTheReset(@Autowired KafkaAdmin admin) {
        assertEquals(3, admin.describeTopics("prices").get("prices").partitions().size());
    }
}
