package dev.klamm.spring;

import dev.klamm.Klamm;
import dev.klamm.Options;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.function.Function;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InterruptException;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.util.Assert;

/**
 * Spring's embedded broker, served by klamm. Spring creates its brokers by their class names and has no place for
 * another one, so this artifact has subclasses with those names, which precede Spring's own on the class path.
 */
public class KlammBroker implements EmbeddedKafkaBroker {
    private static final Duration ASSIGNMENT_TIMEOUT = Duration.ofSeconds(60);

    private final int count;
    private final int partitions;
    private final Set<String> topics = ConcurrentHashMap.newKeySet();
    private final Map<String, Object> settings = new HashMap<>();
    private int firstPort;
    private int adminTimeoutSeconds = DEFAULT_ADMIN_TIMEOUT;
    private String brokerListProperty = System.getProperty(BROKER_LIST_PROPERTY, "spring.kafka.bootstrap-servers");
    private volatile Klamm klamm;
    private volatile String servers;

    public KlammBroker(int count, int partitions, String... topics) {
        this.count = count;
        this.partitions = partitions;
        this.topics.addAll(topics == null ? List.of() : List.of(topics));
    }

    /** The cluster of a broker that Spring has injected, with its controls. */
    public static Klamm of(EmbeddedKafkaBroker broker) {
        if (broker instanceof KlammBroker own) {
            Assert.notNull(own.klamm, BROKER_NEEDED);
            return own.klamm;
        }
        throw new IllegalStateException("this broker is not klamm: remove the dependency spring-kafka-test, or "
                + "declare klamm-spring before it");
    }

    @Override
    public synchronized void afterPropertiesSet() {
        if (klamm == null) {
            klamm = Klamm.start(options());
            servers = klamm.bootstrapServers();
            System.setProperty(SPRING_EMBEDDED_KAFKA_BROKERS, getBrokersAsString());
            if (brokerListProperty != null) {
                System.setProperty(brokerListProperty, getBrokersAsString());
            }
        }
    }

    private Options options() {
        Options options = new Options().brokers(count).port(firstPort)
                .setting("num.partitions", partitions).setting("default.replication.factor", 1);
        if (count == 1) {
            options = options.memory();
            if (!settings.containsKey("broker.id")) {
                options = options.setting("node.id", 0); // as in Kafka's test kit
            }
        }
        if (String.valueOf(settings.get("listeners")).contains("EXTERNAL://")) { // the kit's name for its listener
            options = options.setting("listener.security.protocol.map",
                    "EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT");
            if (!settings.containsKey("security.inter.broker.protocol")) {
                options = options.setting("inter.broker.listener.name", "EXTERNAL");
            }
        }
        Map<String, Object> given = new HashMap<>(settings);
        given.keySet().removeAll(Set.of("log.dir", "log.dirs")); // the kit replaces them too: each start is empty
        return options.settings(given)
                .topics(topics.stream().map(topic -> topic + ":" + partitions + ":" + count).toArray(String[]::new));
    }

    @Override
    public synchronized void destroy() {
        if (klamm != null) {
            klamm.close();
            klamm = null;
        }
    }

    @Override
    public EmbeddedKafkaBroker kafkaPorts(int... ports) {
        Assert.isTrue(ports.length == count, () -> count + " brokers need as many ports: " + Arrays.toString(ports));
        for (int i = 1; i < count; i++) {
            Assert.isTrue(ports[i] == (ports[0] == 0 ? 0 : ports[0] + i),
                    () -> "klamm needs consecutive ports, or 0 for all brokers: " + Arrays.toString(ports));
        }
        firstPort = ports[0];
        return this;
    }

    @Override
    public EmbeddedKafkaBroker brokerProperties(Map<String, String> properties) {
        settings.putAll(properties);
        return this;
    }

    public EmbeddedKafkaBroker brokerProperty(String name, Object value) {
        settings.put(name, value);
        return this;
    }

    @Override
    public EmbeddedKafkaBroker brokerListProperty(String name) {
        brokerListProperty = name;
        return this;
    }

    @Override
    public EmbeddedKafkaBroker adminTimeout(int seconds) {
        adminTimeoutSeconds = seconds;
        return this;
    }

    public void setAdminTimeout(int seconds) {
        adminTimeout(seconds);
    }

    @Override
    public String getBrokersAsString() {
        Assert.notNull(servers, BROKER_NEEDED);
        return servers;
    }

    @Override
    public Set<String> getTopics() {
        return new HashSet<>(topics);
    }

    @Override
    public int getPartitionsPerTopic() {
        return partitions;
    }

    public void doWithAdmin(java.util.function.Consumer<AdminClient> action) {
        doWithAdminFunction(admin -> {
            action.accept(admin);
            return null;
        });
    }

    public <T> T doWithAdminFunction(Function<AdminClient, T> action) {
        try (AdminClient admin = AdminClient.create(of(this).clientProperties())) {
            return action.apply(admin);
        }
    }

    @Override
    public void addTopics(String... names) {
        throwFirst(addTopicsWithResults(names));
    }

    @Override
    public void addTopics(NewTopic... added) {
        throwFirst(addTopicsWithResults(added));
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(String... names) {
        return create(Arrays.stream(names).distinct().map(name -> new NewTopic(name, partitions, (short) count))
                .toList());
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(NewTopic... added) {
        for (NewTopic topic : added) {
            Assert.isTrue(!topics.contains(topic.name()), () -> "topic already exists: " + topic);
            Assert.isTrue(topic.replicationFactor() <= count, () -> "more replicas than brokers: " + topic);
        }
        return create(List.of(added));
    }

    /** The result has null for a topic that was created. */
    private Map<String, Exception> create(List<NewTopic> added) {
        Map<String, Exception> results = new HashMap<>();
        CreateTopicsOptions limit = new CreateTopicsOptions().timeoutMs(adminTimeoutSeconds * 1000);
        doWithAdmin(admin -> admin.createTopics(added, limit).values().forEach((name, result) -> {
            try {
                result.get();
                results.put(name, null);
            } catch (ExecutionException error) {
                results.put(name, error);
            } catch (InterruptedException error) {
                throw new InterruptException(error);
            }
        }));
        topics.addAll(results.keySet());
        return results;
    }

    private static void throwFirst(Map<String, Exception> results) {
        for (Exception error : results.values()) {
            if (error != null) {
                throw new KafkaException(error);
            }
        }
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) {
        consumeFromAllEmbeddedTopics(consumer, false);
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topics.toArray(String[]::new));
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
        consumeFromEmbeddedTopics(consumer, false, topic);
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... names) {
        consumeFromEmbeddedTopics(consumer, false, names);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd, String... names) {
        List<String> unknown = Arrays.stream(names).filter(name -> !topics.contains(name)).toList();
        Assert.state(unknown.isEmpty(), () -> "these topics are not in embedded topic list: " + unknown);
        Assignment assignment = new Assignment();
        consumer.subscribe(List.of(names), assignment);
        long deadline = System.nanoTime() + ASSIGNMENT_TIMEOUT.toNanos();
        while (assignment.partitions == null) {
            Assert.state(System.nanoTime() - deadline < 0, "the consumer got no assignment within a minute");
            consumer.poll(Duration.ofMillis(10));
        }
        if (seekToEnd) {
            consumer.seekToEnd(assignment.partitions);
            assignment.partitions.forEach(consumer::position); // a seek is lazy, and would skip later records
        } else {
            consumer.seekToBeginning(assignment.partitions);
        }
    }

    /** Remembers what the consumer got, which can be nothing. */
    private static final class Assignment implements ConsumerRebalanceListener {
        private Collection<TopicPartition> partitions;

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
            partitions = assigned;
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> revoked) {
        }
    }
}
