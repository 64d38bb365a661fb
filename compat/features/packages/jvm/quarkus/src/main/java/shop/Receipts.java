package shop;

import jakarta.enterprise.context.ApplicationScoped;
import org.eclipse.microprofile.reactive.messaging.Incoming;
import org.eclipse.microprofile.reactive.messaging.Outgoing;

@ApplicationScoped
public class Receipts {
    @Incoming("payments")
    @Outgoing("receipts")
    public String confirm(String payment) {
        return "paid " + payment;
    }
}
