import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** The sender of the Java client; __init__.py describes its arguments and lines. */
public final class Sender {
    private Sender() { }

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        for (int i = 4; i < arguments.length; i++) {
            String[] pair = arguments[i].split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                long end = System.nanoTime() + (long) (Double.parseDouble(line) * 1e9);
                int count = 0;
                do {
                    step(producer, arguments[1], Integer.parseInt(arguments[2]), arguments[3]);
                    count++;
                } while (System.nanoTime() < end);
                System.out.println(count);
            }
        }
    }

    private static void step(KafkaProducer<String, String> producer, String topic, int partitions, String value)
            throws Exception {
        List<Future<?>> sent = new ArrayList<>();
        for (int partition = 0; partition < partitions; partition++) {
            sent.add(producer.send(new ProducerRecord<>(topic, partition, null, value)));
        }
        producer.flush(); // does not wait for linger.ms
        for (Future<?> each : sent) {
            each.get();
        }
    }
}
