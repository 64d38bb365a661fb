package dev.klamm.quarkus;

import dev.klamm.Klamm;
import dev.klamm.Report;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

/** Does for a Quarkus application what Dev Services for Kafka do. Only klamm's build steps call this class. */
public final class DevServices {
    private static final String PREFIX = "quarkus.kafka.devservices.";
    private static final String TOPICS = PREFIX + "topic-partitions.";
    private static final String PORT = PREFIX + "port";
    private static final String APICURIO = "mp.messaging.connector.smallrye-kafka.apicurio.registry.url";
    private static final Set<String> NO = Set.of("false", "0", "no", "n", "off");

    private DevServices() {
    }

    /**
     * Returns the Dev Services properties for an application. They are empty if it does not use klamm's cluster.
     *
     * @param config the application's settings for Kafka, without those that have Quarkus's default
     * @param usesConfluent whether the application has Confluent's serializers
     * @param usesApicurio whether it has Apicurio's, which cannot use klamm's registry
     */
    public static Map<String, String> provide(Map<String, String> config, boolean usesConfluent, boolean usesApicurio) {
        boolean isOn = List.of("quarkus.devservices.enabled", PREFIX + "enabled").stream()
                .noneMatch(name -> NO.contains(config.getOrDefault(name, "").strip().toLowerCase()));
        int port = RunCluster.number(PORT, config.getOrDefault(PORT, "0"));
        if (RunCluster.isOnDemand()) {
            if (!isOn || config.containsKey(RunCluster.SERVERS)) {
                return Map.of();
            }
            boolean hasOwnRegistry = config.containsKey(RunCluster.REGISTRY) || config.containsKey(APICURIO);
            boolean needsRegistry = usesConfluent && !usesApicurio && !hasOwnRegistry;
            RunCluster.start(port, needsRegistry);
            if (needsRegistry && System.getProperty("klamm.registry") == null
                    && !RunCluster.addresses().containsKey(RunCluster.REGISTRY)) {
                warn("An earlier test profile has started klamm without the Schema Registry. Set klamm.registry=true.");
            }
            RunCluster.publish(); // so that Quarkus's own build steps start no container
        } else if (!isOn || RunCluster.running() == null
                || !RunCluster.running().bootstrapServers().equals(config.get(RunCluster.SERVERS))) {
            return Map.of();
        }
        createTopics(RunCluster.running(), config);
        warnOfIgnored(RunCluster.running(), config, port);
        Map<String, String> properties = RunCluster.addresses();
        if (properties.containsKey(RunCluster.REGISTRY) && !usesApicurio) {
            // KafkaCompanionResource passes the registry's URL to its clients only if Apicurio's is set too.
            properties.put(APICURIO, properties.get(RunCluster.REGISTRY));
        } else if (properties.containsKey(RunCluster.REGISTRY) && !config.containsKey(APICURIO)) {
            warn("Apicurio's serializers cannot use klamm's Schema Registry. Remove klamm.registry, so that "
                    + "Quarkus starts Apicurio Registry in a container, or set " + APICURIO + ".");
        }
        return properties;
    }

    /** Hides the cluster from the system properties, so that each application's own settings decide about it. */
    public static void withdraw() {
        if (RunCluster.isOnDemand()) {
            RunCluster.withdraw();
        }
    }

    private static void createTopics(Klamm klamm, Map<String, String> config) {
        List<Report.Topic> existing = klamm.reportDetails(Instant.now()).topics();
        config.forEach((name, value) -> {
            if (name.startsWith(TOPICS)) {
                String topic = name.substring(TOPICS.length()).replace("\"", "");
                int count = RunCluster.number(name, value);
                var found = existing.stream().filter(each -> each.topic().equals(topic)).findAny().orElse(null);
                if (found == null) {
                    klamm.createTopic(topic, count);
                } else if (found.partitions() != count) {
                    warn(name + " has no effect: the topic exists, with " + found.partitions() + " partitions.");
                }
            }
        });
    }

    private static void warnOfIgnored(Klamm klamm, Map<String, String> config, int port) {
        Set<String> ignored = new TreeSet<>(config.keySet());
        ignored.removeIf(name -> !name.startsWith(PREFIX) || name.startsWith(PREFIX + "topic-partitions")
                || name.equals(PREFIX + "enabled") || name.equals(PORT));
        if (!ignored.isEmpty()) {
            warn("These settings have no effect without a container: " + String.join(", ", ignored));
        }
        if (port != 0 && !klamm.bootstrapServers().split(",")[0].endsWith(":" + port)) {
            warn(PORT + " has no effect, because klamm is already running at " + klamm.bootstrapServers()
                    + (RunCluster.isOnDemand() ? "." : ". Set the system property klamm.start=dev-services."));
        }
    }

    /** Does not use a logger, because Quarkus has not set up its log manager yet. */
    static void warn(String text) {
        System.err.println("klamm: " + text);
    }
}
