package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.klamm.quarkus.KlammListener;
import io.quarkus.test.junit.QuarkusTest;
import jakarta.enterprise.context.ApplicationScoped;
import jakarta.inject.Inject;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.eclipse.microprofile.reactive.messaging.Channel;
import org.eclipse.microprofile.reactive.messaging.Emitter;
import org.eclipse.microprofile.reactive.messaging.Incoming;
import org.junit.jupiter.api.Test;

@QuarkusTest
class OrdersTest {
    @ApplicationScoped
    public static class Billing {
        static final BlockingQueue<String> CHARGED = new LinkedBlockingQueue<>();

        @Incoming("orders")
        public void charge(String order) {
            CHARGED.add(order);
        }
    }

    @Inject
    @Channel("placed")
    Emitter<String> placed;

    @Test
    void anOrderIsCharged() throws InterruptedException {
        placed.send("tea");
        assertEquals("tea", Billing.CHARGED.poll(60, TimeUnit.SECONDS));
        assertEquals("tea", KlammListener.controls().records("orders").get(0).valueText());
    }
}
