import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.Stores;

/**
 * The Java clients of a hand-over: a transactional producer, and a group of each kind that reads its records.
 *
 * <p>Arguments: bootstrap servers, and a folder for Streams. Each event is a line "CLIENT EVENT VALUES". The input has
 * commands: "open NAME" begins a transaction with one record, "commit NAME" and "abort NAME" end it, and "stop" ends
 * the producer. The program ends with its input.
 */
public final class Clients {
    private static final String ORDERS = "orders";
    private static final int PARTITIONS = 4;
    private static final Duration POLL = Duration.ofMillis(500);
    private static String bootstrap;
    private static volatile boolean isStopping;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        configureShareGroup();
        start("transactions", Clients::produce);
        start("classic", () -> consume("classic"));
        start("consumer", () -> consume("consumer"));
        start("share", Clients::share);
        count(arguments[1]);
        Map<String, KafkaProducer<String, String>> open = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            try {
                execute(line.split(" "), open);
            } catch (KafkaException error) {
                print("main", "violation", line + ": " + error);
            }
            print("main", "done", line);
        }
        Runtime.getRuntime().halt(0);
    }

    private static void execute(String[] words, Map<String, KafkaProducer<String, String>> open) {
        switch (words[0]) {
            case "open" -> {
                KafkaProducer<String, String> producer = transactional(words[1], 900_000);
                open.put(words[1], producer);
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("open", 0, null, words[1] + " before"));
                producer.flush();
            }
            case "commit", "abort" -> {
                try (KafkaProducer<String, String> producer = open.remove(words[1])) {
                    producer.send(new ProducerRecord<>("open", 1, null, words[1] + " after"));
                    producer.flush();
                    end(producer, words[0].equals("commit"));
                }
            }
            default -> isStopping = true;
        }
    }

    /** Each transaction has its number as one record in each partition. Every seventh is aborted. */
    private static void produce() {
        KafkaProducer<String, String> producer = null;
        for (int number = 0; !isStopping || producer == null; number++) {
            boolean isCommitting = false;
            try {
                if (producer == null) {
                    producer = transactional(ORDERS, 120_000);
                }
                producer.beginTransaction();
                for (int partition = 0; partition < PARTITIONS; partition++) {
                    producer.send(new ProducerRecord<>(ORDERS, partition, "" + partition, "" + number));
                }
                producer.flush();
                isCommitting = number % 7 != 3;
                end(producer, isCommitting);
                print("transactions", isCommitting ? "committed" : "aborted", number);
            } catch (KafkaException error) {
                failed("transactions", error);
                print("transactions", isCommitting ? "unknown" : "aborted", number);
                if (producer != null) {
                    producer.close(Duration.ZERO);
                    producer = null;
                }
            }
            pause(100);
        }
        print("main", "done", "producing");
    }

    private static KafkaProducer<String, String> transactional(String name, int timeoutMs) {
        KafkaProducer<String, String> producer =
            new KafkaProducer<>(settings(Map.of("transactional.id", name, "transaction.timeout.ms", timeoutMs)));
        try {
            producer.initTransactions();
        } catch (KafkaException error) {
            producer.close(Duration.ZERO);
            throw error;
        }
        return producer;
    }

    private static void end(KafkaProducer<String, String> producer, boolean isCommit) {
        for (int attempt = 1; ; attempt++) {
            try {
                if (isCommit) {
                    producer.commitTransaction();
                } else {
                    producer.abortTransaction();
                }
                return;
            } catch (TimeoutException error) {
                if (attempt == 3) {
                    throw error;
                }
                failed("transactions", error);
            }
        }
    }

    private static void consume(String protocol) {
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings(Map.of(
            "group.id", "java-" + protocol, "group.protocol", protocol, "isolation.level", "read_committed",
            "enable.auto.commit", "false", "auto.offset.reset", "earliest")));
        consumer.subscribe(List.of(ORDERS));
        Map<Integer, Long> committed = new HashMap<>();
        while (true) {
            try {
                ConsumerRecords<String, String> records = consumer.poll(POLL);
                for (ConsumerRecord<String, String> record : records) {
                    read(protocol, record, record.offset() < committed.getOrDefault(record.partition(), 0L));
                }
                if (!records.isEmpty()) {
                    consumer.commitSync();
                    records.forEach(record -> committed.put(record.partition(), record.offset() + 1));
                }
            } catch (KafkaException error) {
                failed(protocol, error);
            }
        }
    }

    private static void configureShareGroup() throws Exception {
        List<AlterConfigOp> changes = new ArrayList<>();
        Map.of("share.auto.offset.reset", "earliest", "share.isolation.level", "read_committed").forEach(
            (name, value) -> changes.add(new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET)));
        try (Admin admin = Admin.create(settings(Map.of()))) {
            ConfigResource group = new ConfigResource(ConfigResource.Type.GROUP, "java-share");
            admin.incrementalAlterConfigs(Map.of(group, changes)).all().get();
        }
    }

    private static void share() {
        KafkaShareConsumer<String, String> consumer =
            new KafkaShareConsumer<>(settings(Map.of("group.id", "java-share")));
        Set<String> accepted = ConcurrentHashMap.newKeySet();
        consumer.setAcknowledgementCommitCallback((offsets, error) -> {
            if (error == null) {
                offsets.forEach((where, all) -> all.forEach(offset -> accepted.add(where.partition() + "@" + offset)));
            } else {
                failed("share", error);
            }
        });
        consumer.subscribe(List.of(ORDERS));
        while (true) {
            try {
                for (ConsumerRecord<String, String> record : consumer.poll(POLL)) {
                    read("share", record, accepted.contains(record.partition() + "@" + record.offset()));
                }
                consumer.commitSync();
            } catch (KafkaException error) {
                failed("share", error);
            }
        }
    }

    private static void read(String client, ConsumerRecord<String, String> record, boolean isConfirmed) {
        if (isConfirmed) {
            print(client, "violation", record.partition() + "@" + record.offset() + " came again after its commit");
        }
        print(client, "read", record.partition() + " " + record.value());
    }

    /** Streams writes the number of records of each key so far, exactly once. */
    private static void count(String folder) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(ORDERS, Consumed.with(Serdes.String(), Serdes.String()))
            .peek((key, value) -> print("streams", "read", key + " " + value))
            .groupByKey()
            .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts")).withCachingDisabled())
            .toStream()
            .mapValues(count -> count.toString())
            .to("counts", Produced.with(Serdes.String(), Serdes.String()));
        Properties settings = new Properties();
        settings.putAll(Map.of(
            "bootstrap.servers", bootstrap, "application.id", "java-streams", "state.dir", folder,
            "group.protocol", "streams", "processing.guarantee", "exactly_once_v2", "commit.interval.ms", 500));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            failed("streams", error);
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        streams.start();
    }

    private static void start(String name, Runnable client) {
        Thread thread = new Thread(client, name);
        thread.setUncaughtExceptionHandler((ended, error) -> print(name, "violation", "ended with " + error));
        thread.start();
    }

    private static void failed(String client, Throwable error) {
        System.err.println(java.time.LocalTime.now() + " " + client + ": " + error + "; " + error.getCause());
        print(client, "error", error.getClass().getSimpleName());
        pause(20);
    }

    private static void print(String client, String event, Object values) {
        System.out.println(client + " " + event + " " + values.toString().replace('\n', ' '));
    }

    private static void pause(long timeMs) {
        try {
            Thread.sleep(timeMs);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }

    private static Properties settings(Map<String, Object> more) {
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
