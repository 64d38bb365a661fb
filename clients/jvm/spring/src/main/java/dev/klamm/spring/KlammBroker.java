package dev.klamm.spring;

import dev.klamm.Klamm;
import dev.klamm.KlammException;
import dev.klamm.Options;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Function;
import org.apache.kafka.clients.admin.AdminClient;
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
 * This class behaves like Spring's KRaft broker.
 */
public class KlammBroker implements EmbeddedKafkaBroker {
    private static final Duration ASSIGNMENT_TIMEOUT = Duration.ofSeconds(60);
    private static final String BOOT_PROPERTY = "spring.kafka.bootstrap-servers";

    // The fields have the names and types of Spring's, because tests read them with KafkaTestUtils.getPropertyValue.
    final int count;
    final Map<String, Object> brokerProperties = new HashMap<>();
    int[] kafkaPorts;
    private final int partitionsPerTopic;
    private final Set<String> topics = ConcurrentHashMap.newKeySet();
    private Duration adminTimeout = Duration.ofSeconds(DEFAULT_ADMIN_TIMEOUT);
    private String brokerListProperty = BOOT_PROPERTY;

    /** The port of each broker's client listener, or null before the first startup. */
    private volatile int[] boundPorts;
    private volatile Klamm klamm;
    private volatile Layout layout;
    private Path jaasFile;

    public KlammBroker(int count, int partitions, String... topics) {
        Assert.isTrue(count > 0, () -> "count must be at least 1, not " + count);
        this.count = count;
        this.kafkaPorts = new int[count];
        this.partitionsPerTopic = partitions;
        this.topics.addAll(topics == null ? List.of() : List.of(topics));
    }

    /** The cluster of a broker that Spring has injected, with its controls. */
    public static Klamm of(EmbeddedKafkaBroker broker) {
        if (broker instanceof KlammBroker own) {
            Assert.notNull(own.klamm, BROKER_NEEDED);
            return own.klamm;
        }
        throw new IllegalStateException("this broker is not klamm: declare klamm-spring before spring-kafka-test");
    }

    @Override
    public synchronized void afterPropertiesSet() {
        if (klamm != null) {
            return;
        }
        layout = newLayout();
        jaasFile = layout.usesSasl() ? JaasFile.write(layout.listeners) : null;
        try {
            klamm = start();
        } finally {
            if (klamm == null) {
                deleteJaasFile();
            }
        }
        addressProperties().forEach(name -> System.setProperty(name, getBrokersAsString()));
    }

    /** Returns the current ports, which a relocation changes. After the shutdown, it returns the last known ones. */
    int[] boundPorts() {
        Klamm cluster = klamm;
        if (cluster != null && Klamm.running().contains(cluster)) {
            boundPorts = brokers(cluster).stream().map(Klamm.Node::address)
                    .mapToInt(address -> Integer.parseInt(address.substring(address.lastIndexOf(':') + 1))).toArray();
        }
        return boundPorts;
    }

    Layout newLayout() {
        Map<String, String> defaults = Map.of("num.partitions", String.valueOf(partitionsPerTopic),
                "offsets.topic.replication.factor", String.valueOf(count), "group.initial.rebalance.delay.ms", "0");
        return new Layout(true, kafkaPorts, defaults, brokerProperties);
    }

    Layout layout() {
        Assert.notNull(layout, BROKER_NEEDED);
        return layout;
    }

    /** Spring's KRaft broker ignores fixed ports, so a port that is in use must not keep klamm from starting. */
    private Klamm start() {
        try {
            return Klamm.start(options(true));
        } catch (KlammException error) {
            if (!layout.hasOptionalPorts() || Thread.currentThread().isInterrupted()) {
                throw error;
            }
            Klamm onFreePorts = Klamm.start(options(false));
            Warnings.print("using free ports, as Spring's KRaft broker does. With the fixed ports, "
                    + error.getMessage());
            return onFreePorts;
        }
    }

    private Options options(boolean withFixedPorts) {
        Options options = layout.options(withFixedPorts)
                .topics(topics.stream().map(name -> name + ":" + partitionsPerTopic + ":" + count)
                        .toArray(String[]::new));
        return jaasFile == null ? options : options.setting(JaasFile.SETTING, jaasFile.toString());
    }

    static List<Klamm.Node> brokers(Klamm cluster) {
        return cluster.nodes().stream().filter(node -> node.roles().contains("broker")).toList();
    }

    /** Returns the names of the system properties that get the brokers' addresses. */
    List<String> addressProperties() {
        List<String> names = new ArrayList<>(List.of(SPRING_EMBEDDED_KAFKA_BROKERS));
        if (brokerListProperty != null) {
            names.add(brokerListProperty);
        }
        String named = System.getProperty(BROKER_LIST_PROPERTY);
        if (named != null && (brokerListProperty == null || brokerListProperty.equals(BOOT_PROPERTY))) {
            names.add(named);
        }
        return names;
    }

    @Override
    public synchronized void destroy() {
        try {
            if (klamm != null) {
                klamm.close();
            }
        } finally {
            klamm = null;
            deleteJaasFile();
        }
    }

    private void deleteJaasFile() {
        if (jaasFile != null && !jaasFile.toFile().delete()) {
            Warnings.print("cannot delete " + jaasFile + ", which has the brokers' JAAS configuration");
        }
        jaasFile = null;
    }

    @Override
    public EmbeddedKafkaBroker kafkaPorts(int... ports) {
        Assert.isTrue(ports.length == count, () -> count + " brokers need as many ports: " + Arrays.toString(ports));
        kafkaPorts = ports.clone();
        return this;
    }

    @Override
    public EmbeddedKafkaBroker brokerProperties(Map<String, String> properties) {
        brokerProperties.putAll(properties);
        return this;
    }

    public EmbeddedKafkaBroker brokerProperty(String name, Object value) {
        brokerProperties.put(name, value);
        return this;
    }

    @Override
    public EmbeddedKafkaBroker brokerListProperty(String name) {
        brokerListProperty = name;
        return this;
    }

    @Override
    public EmbeddedKafkaBroker adminTimeout(int seconds) {
        adminTimeout = Duration.ofSeconds(seconds);
        return this;
    }

    public void setAdminTimeout(int seconds) {
        adminTimeout(seconds);
    }

    @Override
    public String getBrokersAsString() {
        int[] ports = boundPorts();
        Assert.notNull(ports, BROKER_NEEDED);
        return String.join(",", Arrays.stream(ports).mapToObj(port -> LOOPBACK + ":" + port).toList());
    }

    @Override
    public Set<String> getTopics() {
        return new HashSet<>(topics);
    }

    @Override
    public int getPartitionsPerTopic() {
        return partitionsPerTopic;
    }

    public void doWithAdmin(java.util.function.Consumer<AdminClient> action) {
        doWithAdminFunction(admin -> {
            action.accept(admin);
            return null;
        });
    }

    public <T> T doWithAdminFunction(Function<AdminClient, T> action) {
        try (AdminClient admin = AdminClient.create(Map.of("bootstrap.servers", getBrokersAsString()))) {
            return action.apply(admin);
        }
    }

    @Override
    public void addTopics(String... names) {
        throwFirst(create(newTopics(names)));
        topics.addAll(List.of(names));
    }

    @Override
    public void addTopics(NewTopic... added) {
        throwFirst(addTopicsWithResults(added));
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(String... names) {
        List<NewTopic> added = newTopics(names);
        topics.addAll(List.of(names));
        return create(added);
    }

    private List<NewTopic> newTopics(String... names) {
        Assert.notNull(klamm, BROKER_NEEDED);
        return Arrays.stream(names).distinct().map(name -> new NewTopic(name, partitionsPerTopic, (short) count))
                .toList();
    }

    /** As in Spring, a replica assignment cannot have more partitions than there are brokers. */
    @Override
    public Map<String, Exception> addTopicsWithResults(NewTopic... added) {
        Assert.notNull(klamm, BROKER_NEEDED);
        for (NewTopic topic : added) {
            Assert.isTrue(topics.add(topic.name()), () -> "topic already exists: " + topic);
            Assert.isTrue(topic.replicationFactor() <= count, () -> "more replicas than brokers: " + topic);
            Assert.isTrue(topic.replicasAssignments() == null || topic.replicasAssignments().size() <= count,
                    () -> "more assigned partitions than brokers: " + topic);
        }
        return create(List.of(added));
    }

    /** The result has null for a topic that was created. */
    private Map<String, Exception> create(List<NewTopic> added) {
        Map<String, Exception> results = new HashMap<>();
        doWithAdmin(admin -> admin.createTopics(added).values()
                .forEach((name, result) -> results.put(name, errorOf(result))));
        return results;
    }

    private Exception errorOf(Future<Void> result) {
        try {
            result.get(adminTimeout.toSeconds(), TimeUnit.SECONDS);
            return null;
        } catch (ExecutionException | TimeoutException error) {
            return error;
        } catch (InterruptedException error) {
            throw new InterruptException(error);
        }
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
