package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;

/** It has no word of klamm. The application only finds the broker if it has the fixed port. */
@SpringBootTest(properties = {
    "spring.kafka.bootstrap-servers=127.0.0.1:29473", "spring.kafka.consumer.auto-offset-reset=earliest"})
@EmbeddedKafka(topics = "orders", ports = 29473)
class OrdersTest {
    private static final BlockingQueue<String> CHARGED = new LinkedBlockingQueue<>();

    @SpringBootApplication
    static class Shop {
        @KafkaListener(topics = "orders", groupId = "billing")
        void charge(String order) {
            CHARGED.add(order);
        }
    }

    @Test
    void anOrderIsCharged(@Autowired KafkaTemplate<String, String> template, @Autowired EmbeddedKafkaBroker broker)
            throws InterruptedException {
        assertEquals("29473", broker.getBrokersAsString().split(":")[1]);
        template.send("orders", "tea");
        assertEquals("tea", CHARGED.poll(60, TimeUnit.SECONDS));
    }
}
