import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * An exactly-once loop. Each transaction reads up to 100 committed records, writes them back to the partitions of the
 * same topic in turn, and commits their offsets. It has the arguments and lines of a sender, but prints a number of
 * records.
 */
public final class Relay {
    private static final int CIRCULATING = 1000;

    private Relay() { }

    public static void main(String[] arguments) throws Exception {
        String topic = arguments[1];
        int partitions = Integer.parseInt(arguments[2]);
        // The default pause of 100 ms would follow each CONCURRENT_TRANSACTIONS, and hide the broker's speed.
        Map<String, Object> writing = Map.of("bootstrap.servers", arguments[0], "transactional.id", topic,
                "retry.backoff.ms", 1);
        Map<String, Object> reading = Map.of("bootstrap.servers", arguments[0], "group.id", topic,
                "isolation.level", "read_committed", "enable.auto.commit", false, "auto.offset.reset", "earliest",
                "max.poll.records", 100);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            for (int number = 0; number < CIRCULATING; number++) {
                producer.send(new ProducerRecord<>(topic, number % partitions, null, arguments[3]));
            }
            producer.commitTransaction();
            consumer.subscribe(List.of(topic));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                long end = System.nanoTime() + (long) (Double.parseDouble(line) * 1e9);
                int count = 0;
                do {
                    ConsumerRecords<String, String> records = consumer.poll(Duration.ofSeconds(60));
                    if (records.isEmpty()) {
                        continue; // it has only passed a marker
                    }
                    producer.beginTransaction();
                    for (var record : records) {
                        producer.send(new ProducerRecord<>(topic, count++ % partitions, null, record.value()));
                    }
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    producer.commitTransaction();
                } while (count == 0 || System.nanoTime() < end);
                System.out.println(count);
            }
        }
    }
}
