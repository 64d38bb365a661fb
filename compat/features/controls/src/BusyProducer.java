import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Semaphore;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringSerializer;

/** A producer that never pauses. Its arguments and its output are those of busy_producer.py, without the library. */
public final class BusyProducer {
    private static final int WINDOW = 12;
    private static final int PARTITIONS = 2;
    private static long number;

    private BusyProducer() {
    }

    public static void main(String[] args) throws IOException, InterruptedException {
        new Thread(BusyProducer::exitWithStdin).start();
        String topic = args[1];
        Map<String, Object> settings =
            new HashMap<>(Map.of("bootstrap.servers", args[0], "batch.size", 100, "linger.ms", 0));
        if (!"transactional".equals(args[2])) {
            sendIdempotent(create(settings), topic);
        }
        settings.put("transactional.id", topic);
        while (true) {
            KafkaProducer<String, String> producer = create(settings);
            try {
                sendTransactions(producer, topic);
            } catch (KafkaException error) {
                System.out.println("failed " + error + " " + error.getCause() + "\nrestarted");
                producer.close(Duration.ZERO);
            }
        }
    }

    private static KafkaProducer<String, String> create(Map<String, Object> settings) {
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    private static ProducerRecord<String, String> nextRecord(String topic) {
        number++;
        String value = number + ":" + ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
        return new ProducerRecord<>(topic, (int) (number % PARTITIONS), null, value);
    }

    private static void sendIdempotent(KafkaProducer<String, String> producer, String topic)
        throws InterruptedException {
        Semaphore window = new Semaphore(WINDOW);
        while (true) {
            window.acquire();
            ProducerRecord<String, String> record = nextRecord(topic);
            producer.send(record, (metadata, error) -> {
                System.out.println(error == null ? "acked " + record.value() : "failed " + error);
                window.release();
            });
        }
    }

    private static void sendTransactions(KafkaProducer<String, String> producer, String topic) {
        producer.initTransactions();
        while (true) {
            producer.beginTransaction();
            List<String> lines = new ArrayList<>();
            while (lines.size() < WINDOW) {
                ProducerRecord<String, String> record = nextRecord(topic);
                producer.send(record);
                lines.add("acked " + record.value());
            }
            producer.commitTransaction();
            System.out.println(String.join("\n", lines));
        }
    }

    private static void exitWithStdin() {
        try {
            System.in.readAllBytes();
        } catch (IOException error) {
            System.err.println(error);
        }
        Runtime.getRuntime().halt(0);
    }
}
