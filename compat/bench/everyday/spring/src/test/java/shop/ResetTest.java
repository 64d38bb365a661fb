package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.klamm.Klamm;
import dev.klamm.spring.KlammBroker;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.RepeatedTest;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;

/** Prints how long each test takes, for `spring_reset.py`. The listener has the default settings. */
@SpringBootTest(properties = {"spring.kafka.consumer.auto-offset-reset=earliest", "logging.level.root=error"})
@EmbeddedKafka(kraft = true, topics = "orders")
class ResetTest {
    private static final BlockingQueue<String> CHARGED = new LinkedBlockingQueue<>();

    @SpringBootApplication
    static class Shop {
        @KafkaListener(topics = "orders", groupId = "billing")
        void charge(String order) {
            CHARGED.add(order);
        }
    }

    @RepeatedTest(8)
    void anOrderIsCharged(@Autowired EmbeddedKafkaBroker broker) throws InterruptedException {
        long began = System.nanoTime();
        Klamm klamm = KlammBroker.of(broker);
        klamm.reset();
        klamm.produce("orders", "order " + began);
        assertEquals("order " + began, CHARGED.poll(1, TimeUnit.MINUTES));
        System.out.println("the test took " + TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - began) + " ms");
    }
}
