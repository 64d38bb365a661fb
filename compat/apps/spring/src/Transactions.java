import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentMap;
import java.util.concurrent.ExecutionException;
import java.util.function.Predicate;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListConsumerGroupOffsetsOptions;
import org.apache.kafka.clients.admin.ListConsumerGroupOffsetsSpec;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.config.ShareKafkaListenerContainerFactory;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.DefaultShareConsumerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.core.ProducerFactory;
import org.springframework.kafka.listener.ContainerProperties.ShareAckMode;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultAfterRollbackProcessor;
import org.springframework.kafka.support.KafkaHeaders;
import org.springframework.kafka.support.KafkaUtils;
import org.springframework.kafka.support.ShareAcknowledgment;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.backoff.FixedBackOff;

/**
 * A Spring application that consumes, processes and produces in transactions; one line of JSON a step.
 *
 * <p>Arguments: bootstrap servers, a name nobody else uses.
 */
public final class Transactions {
    private static final Duration TIMEOUT = Duration.ofSeconds(90);
    private static final List<String> PROTOCOLS = List.of("classic", "consumer");
    /** Deliveries of the record whose processing fails: the first and two more. */
    private static final int DELIVERIES = 3;

    /** The beans, as in the reference documentation of Spring for Apache Kafka. */
    @Configuration
    @EnableKafka
    public static class Application {
        @Bean
        KafkaAdmin admin(Environment settings) {
            return new KafkaAdmin(Map.of("bootstrap.servers", settings.getProperty("bootstrap")));
        }

        @Bean
        KafkaAdmin.NewTopics topics(Environment settings) {
            String name = settings.getProperty("name");
            return new KafkaAdmin.NewTopics(
                    TopicBuilder.name(name + "-in").partitions(1).build(),
                    TopicBuilder.name(name + "-in-dlt").partitions(1).build(),
                    TopicBuilder.name(name + "-classic").partitions(1).build(),
                    TopicBuilder.name(name + "-consumer").partitions(1).build());
        }

        @Bean
        ProducerFactory<String, String> producers(Environment settings) {
            var producers = new DefaultKafkaProducerFactory<String, String>(Map.of(
                    "bootstrap.servers", settings.getProperty("bootstrap"),
                    "key.serializer", StringSerializer.class,
                    "value.serializer", StringSerializer.class));
            producers.setTransactionIdPrefix(settings.getProperty("name") + "-");
            return producers;
        }

        @Bean
        KafkaTemplate<String, String> template(ProducerFactory<String, String> producers) {
            return new KafkaTemplate<>(producers);
        }

        @Bean
        KafkaTransactionManager<String, String> transactions(ProducerFactory<String, String> producers) {
            return new KafkaTransactionManager<>(producers);
        }

        @Bean
        ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory(
                Environment settings,
                KafkaTemplate<String, String> template,
                KafkaTransactionManager<String, String> transactions) {
            var listeners = new ConcurrentKafkaListenerContainerFactory<String, String>();
            listeners.setConsumerFactory(new DefaultKafkaConsumerFactory<>(consumer(settings, "read_committed")));
            listeners.getContainerProperties().setKafkaAwareTransactionManager(transactions);
            // The recovery commits the record's offset and the dead letter in one transaction.
            listeners.setAfterRollbackProcessor(new DefaultAfterRollbackProcessor<>(
                    new DeadLetterPublishingRecoverer(template),
                    new FixedBackOff(0, DELIVERIES - 1),
                    template,
                    true));
            return listeners;
        }

        @Bean
        ShareKafkaListenerContainerFactory<String, String> shareListeners(Environment settings) {
            var shared = new DefaultShareConsumerFactory<String, String>(Map.of(
                    "bootstrap.servers", settings.getProperty("bootstrap"),
                    "key.deserializer", StringDeserializer.class,
                    "value.deserializer", StringDeserializer.class));
            var listeners = new ShareKafkaListenerContainerFactory<String, String>(shared);
            listeners.getContainerProperties().setShareAckMode(ShareAckMode.MANUAL);
            return listeners;
        }

        @Bean
        Listeners listeners(KafkaTemplate<String, String> template) {
            return new Listeners(template);
        }
    }

    /** The listeners: a group of each protocol, and a share group. */
    public static class Listeners {
        private final KafkaTemplate<String, String> template;
        private final ConcurrentMap<String, Integer> deliveries = new ConcurrentHashMap<>();

        Listeners(KafkaTemplate<String, String> template) {
            this.template = template;
        }

        @KafkaListener(id = "classic", groupId = "${name}-classic", topics = "${name}-in",
                properties = "group.protocol=classic")
        @KafkaListener(id = "consumer", groupId = "${name}-consumer", topics = "${name}-in",
                properties = "group.protocol=consumer")
        public void process(ConsumerRecord<String, String> record) {
            String group = KafkaUtils.getConsumerGroupId();
            // The broker has the record before the listener fails: the transaction must hide it.
            template.send(group, record.value().toUpperCase()).join();
            count(group, record);
            if (record.value().equals("bad")) {
                throw new IllegalStateException("cannot process " + record.value());
            }
        }

        @KafkaListener(id = "share", groupId = "${name}-share", topics = "${name}-in",
                containerFactory = "shareListeners")
        public void share(ConsumerRecord<String, String> record, ShareAcknowledgment acknowledgment) {
            if (count("share", record) == 1 && record.value().equals("one")) {
                acknowledgment.release();
            } else if (record.value().equals("bad")) {
                acknowledgment.reject();
            } else {
                acknowledgment.acknowledge();
            }
        }

        private int count(String group, ConsumerRecord<String, String> record) {
            return deliveries.merge(group + " " + record.value(), 1, Integer::sum);
        }

        /** Value to number of deliveries in a group. */
        Map<String, Integer> deliveries(String group) {
            Map<String, Integer> found = new TreeMap<>();
            deliveries.forEach((key, count) -> {
                if (key.startsWith(group + " ")) {
                    found.put(key.substring(group.length() + 1), count);
                }
            });
            return found;
        }
    }

    private static Map<String, Object> consumer(Environment settings, String isolation) {
        return Map.of(
                "bootstrap.servers", settings.getProperty("bootstrap"),
                "key.deserializer", StringDeserializer.class,
                "value.deserializer", StringDeserializer.class,
                "auto.offset.reset", "earliest",
                "isolation.level", isolation);
    }

    private interface Condition {
        boolean holds() throws ExecutionException, InterruptedException;
    }

    private static void await(String what, Condition condition) throws ExecutionException, InterruptedException {
        long deadline = System.nanoTime() + TIMEOUT.toNanos();
        while (!condition.holds()) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("not within " + TIMEOUT + ": " + what);
            }
            Thread.sleep(50);
        }
    }

    /** The records of a topic up to the first one for which `isLast` holds. */
    private static List<ConsumerRecord<String, String>> read(
            Environment settings, String topic, String isolation, Predicate<List<String>> isLast)
            throws ExecutionException, InterruptedException {
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        List<String> values = new ArrayList<>();
        try (var reader = new KafkaConsumer<String, String>(consumer(settings, isolation))) {
            var partitions = List.of(new TopicPartition(topic, 0));
            reader.assign(partitions);
            reader.seekToBeginning(partitions);
            await("records of " + topic + " after " + values, () -> {
                reader.poll(Duration.ofMillis(100)).forEach(record -> {
                    records.add(record);
                    values.add(record.value());
                });
                return isLast.test(values);
            });
        }
        return records;
    }

    private static List<String> values(List<ConsumerRecord<String, String>> records) {
        return records.stream().map(ConsumerRecord::value).toList();
    }

    private static String header(ConsumerRecord<String, String> record, String name) {
        return new String(record.headers().lastHeader(name).value());
    }

    private static void step(String name, Object outcome) {
        System.out.println("{\"step\": \"" + name + "\", \"outcome\": \"" + outcome + "\"}");
    }

    public static void main(String[] arguments) throws Exception {
        String name = arguments[1];
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", arguments[0]));
                var context = new AnnotationConfigApplicationContext()) {
            var share = new ConfigResource(ConfigResource.Type.GROUP, name + "-share");
            admin.incrementalAlterConfigs(Map.of(share, List.of(
                    set("share.auto.offset.reset", "earliest"), set("share.isolation.level", "read_committed"))))
                    .all().get();
            context.getEnvironment().getSystemProperties().putAll(Map.of("bootstrap", arguments[0], "name", name));
            context.register(Application.class);
            context.refresh();
            run(admin, context, name);
        }
        System.exit(0);
    }

    private static AlterConfigOp set(String name, String value) {
        return new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET);
    }

    private static void run(Admin admin, AnnotationConfigApplicationContext context, String name) throws Exception {
        Environment settings = context.getEnvironment();
        @SuppressWarnings("unchecked")
        KafkaTemplate<String, String> template = context.getBean(KafkaTemplate.class);
        Listeners listeners = context.getBean(Listeners.class);
        String input = name + "-in";

        step("aborted", abort(template, context.getBean(KafkaTransactionManager.class), input));
        template.executeInTransaction(operations -> {
            List.of("one", "bad", "two").forEach(value -> operations.send(input, value));
            return null;
        });
        step("sent", values(read(settings, input, "read_committed", values -> values.contains("two"))));

        for (String protocol : PROTOCOLS) {
            String group = name + "-" + protocol;
            var processed = read(settings, group, "read_committed", values -> values.contains("TWO"));
            var all = read(settings, group, "read_uncommitted", values -> values.contains("TWO"));
            var offsets = admin.listConsumerGroupOffsets(
                    Map.of(group, new ListConsumerGroupOffsetsSpec()),
                    new ListConsumerGroupOffsetsOptions().requireStable(true));
            long committed = offsets.partitionsToOffsetAndMetadata(group).get()
                    .get(new TopicPartition(input, 0)).offset();
            step(protocol, values(processed) + " of " + values(all) + ", deliveries " + listeners.deliveries(group)
                    + ", offset " + committed);
        }

        var letters = read(settings, input + "-dlt", "read_committed", values -> values.size() == PROTOCOLS.size());
        List<String> told = new ArrayList<>(letters.stream().map(letter -> letter.value() + " of "
                + header(letter, KafkaHeaders.DLT_ORIGINAL_CONSUMER_GROUP).substring(name.length() + 1) + ": "
                + header(letter, KafkaHeaders.DLT_EXCEPTION_MESSAGE).replaceAll(".*cannot", "cannot")).toList());
        Collections.sort(told);
        step("dead-letters", told);

        step("share", share(admin, listeners, name));
    }

    /** Two transactions that fail after the broker has their record. */
    private static String abort(
            KafkaTemplate<String, String> template, KafkaTransactionManager<?, ?> transactions, String topic) {
        List<String> errors = new ArrayList<>();
        try {
            template.executeInTransaction(operations -> {
                operations.send(topic, "never").join();
                throw new IllegalStateException("the callback fails");
            });
        } catch (IllegalStateException error) {
            errors.add(error.getMessage());
        }
        try {
            new TransactionTemplate(transactions).executeWithoutResult(status -> {
                template.send(topic, "never").join();
                throw new IllegalStateException("the method fails");
            });
        } catch (IllegalStateException error) {
            errors.add(error.getMessage());
        }
        return errors.toString();
    }

    /** Wait until the share group has finished all records. */
    private static String share(Admin admin, Listeners listeners, String name) throws Exception {
        String group = name + "-share";
        var partition = new TopicPartition(name + "-in", 0);
        await("the end of the share group", () -> {
            var offsets = admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec()))
                    .partitionsToOffsetInfo(group).get().get(partition);
            return offsets != null && offsets.lag().orElse(-1L) == 0;
        });
        return "deliveries " + listeners.deliveries("share");
    }
}
