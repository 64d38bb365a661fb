package shop;

import dev.klamm.Klamm;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Prints the ms until the cluster is ready and until a record is acknowledged, and ends with its standard input. */
public final class FirstRecord {
    private FirstRecord() {
    }

    public static void main(String[] arguments) throws Exception {
        long start = System.nanoTime();
        try (Klamm klamm = Klamm.start()) {
            long readyMs = (System.nanoTime() - start) / 1_000_000;
            try (var producer = new KafkaProducer<>(
                    klamm.clientProperties(), new StringSerializer(), new StringSerializer())) {
                producer.send(new ProducerRecord<>("orders", "tea")).get();
                System.out.println(readyMs + " " + (System.nanoTime() - start) / 1_000_000);
            }
            System.in.readAllBytes();
        }
    }
}
