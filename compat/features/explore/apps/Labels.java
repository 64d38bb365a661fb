import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Collects shipments for a second, and then prints their labels as one batch, with the plain Java client. */
public final class Labels implements ConsumerRebalanceListener {
    private static final long BATCH_MS = 1000;

    private final boolean fixed;
    private final KafkaConsumer<String, String> consumer;
    private final KafkaProducer<String, String> producer;
    private final List<ConsumerRecord<String, String>> buffer = new ArrayList<>();
    private final Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
    private volatile boolean stopping;

    private Labels(String servers, boolean fixed) {
        this.fixed = fixed;
        consumer = new KafkaConsumer<>(
                Map.of(
                        "bootstrap.servers", servers,
                        "group.id", "labels",
                        "auto.offset.reset", "earliest",
                        "enable.auto.commit", false,
                        "isolation.level", fixed ? "read_committed" : "read_uncommitted"), // Bug: read-uncommitted
                new StringDeserializer(),
                new StringDeserializer());
        producer = new KafkaProducer<>(
                Map.of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer());
    }

    public static void main(String[] arguments) {
        var labels = new Labels(System.getenv("KAFKA_BOOTSTRAP_SERVERS"), List.of(arguments).contains("--fixed"));
        Thread main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            labels.stopping = true;
            try {
                main.join();
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
            }
        }));
        labels.run();
    }

    private void run() {
        consumer.subscribe(List.of("shipments"), this);
        long dueMs = 0;
        while (!stopping) {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                if (buffer.isEmpty()) {
                    dueMs = System.currentTimeMillis() + BATCH_MS;
                }
                buffer.add(record);
                var partition = new TopicPartition(record.topic(), record.partition());
                offsets.put(partition, new OffsetAndMetadata(record.offset() + 1));
            }
            if (System.currentTimeMillis() >= dueMs) {
                printLabels();
                commit();
            }
        }
        printLabels();
        commit();
        consumer.close();
        producer.close();
    }

    private void printLabels() {
        List<Future<RecordMetadata>> sends = new ArrayList<>();
        for (var record : buffer) {
            String[] fields = record.value() == null ? new String[0] : record.value().split(",");
            if (fields.length == 3) {
                String label = "Parcel " + fields[0] + " to " + fields[1].toUpperCase();
                sends.add(producer.send(new ProducerRecord<>("labels", record.key(), label)));
            }
        }
        producer.flush();
        if (fixed) { // Bug: ignored-send-result
            try {
                for (var send : sends) {
                    send.get();
                }
            } catch (ExecutionException | InterruptedException error) {
                throw new IllegalStateException("cannot write a label", error);
            }
        }
        buffer.clear();
    }

    private void commit() {
        if (offsets.isEmpty()) {
            return;
        }
        try {
            consumer.commitSync(offsets);
        } catch (CommitFailedException | RebalanceInProgressException error) {
            System.err.println("the shipments will be delivered again: " + error);
        }
        offsets.clear();
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        if (fixed) {
            printLabels();
        } else { // Bug: buffer-dropped-at-rebalance
            buffer.clear();
        }
        commit();
    }

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        buffer.clear();
        offsets.clear();
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
}
