import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;

/**
 * A group member that copies records in transactions: bootstrap, transactional id, group, input topic, output topic.
 * It prints a line for each committed transaction, and ends with its standard input.
 */
public class Transformer {
    public static void main(String[] args) throws Exception {
        String name = args[1];
        long life = ProcessHandle.current().pid();
        Random random = new Random(name.hashCode());
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings(args[0], Map.of(
            "group.id", args[2], "isolation.level", "read_committed", "enable.auto.commit", "false",
            "auto.offset.reset", "earliest", "max.poll.records", "50", "session.timeout.ms", "6000")));
        KafkaProducer<String, String> producer = null;
        for (int number = 0; System.in.available() == 0; number++) {
            try {
                if (producer == null) {
                    producer = new KafkaProducer<>(settings(args[0], Map.of("transactional.id", name)));
                    producer.initTransactions();
                    consumer.subscribe(List.of(args[3]));  // begins at the committed offsets
                }
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(200));
                if (records.isEmpty()) {
                    continue;
                }
                producer.beginTransaction();
                Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
                for (ConsumerRecord<String, String> record : records) {
                    String value = record.value() + "|" + name + "-" + life + "-" + number + "|" + records.count();
                    producer.send(new ProducerRecord<>(args[4], record.partition(), null, value));
                    offsets.put(new TopicPartition(record.topic(), record.partition()),
                        new OffsetAndMetadata(record.offset() + 1));
                }
                producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                if (random.nextInt(10) == 0) {
                    throw new KafkaException("abort this one");
                }
                commit(producer);
                System.out.println("committed");
            } catch (KafkaException error) {
                // A new instance ends the transaction, whatever its state is. The committed offsets tell what is left.
                System.err.println(name + ": " + error);
                if (producer != null) {
                    producer.close(Duration.ZERO);
                    producer = null;
                }
                consumer.unsubscribe();
            }
        }
        System.exit(0);
    }

    private static void commit(KafkaProducer<String, String> producer) {
        while (true) {
            try {
                producer.commitTransaction();
                return;
            } catch (TimeoutException error) {
                System.err.println("trying again: " + error);
            }
        }
    }

    private static Properties settings(String bootstrap, Map<String, String> more) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", bootstrap);
        for (String side : List.of("key", "value")) {
            properties.put(side + ".serializer", "org.apache.kafka.common.serialization.StringSerializer");
            properties.put(side + ".deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        }
        properties.putAll(more);
        return properties;
    }
}
