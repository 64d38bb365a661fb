package dev.klamm.quarkus;

import dev.klamm.Klamm;
import dev.klamm.Options;
import dev.klamm.Service;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.regex.Pattern;

/** The one cluster of a run of JUnit, and the system properties that name it. */
final class RunCluster {
    static final String SERVERS = "kafka.bootstrap.servers";
    static final String REGISTRY = "mp.messaging.connector.smallrye-kafka.schema.registry.url";
    static final String CONTROL = "klamm.control";
    private static final String SETTING = "klamm.setting.";
    /** A build may pass klamm.version to select the dependency. klamm's own build passes klamm.archives. */
    private static final Pattern KNOWN = Pattern.compile(
            "klamm\\.(start|start-timeout|brokers|topics|seed|registry|failOnWarnings|setting\\..+|control|version|"
                    + "archives)");

    private static final Map<String, String> ADDRESSES = new HashMap<>();
    private static Klamm klamm;
    private static boolean isOpen;
    private static boolean isPublished;

    private RunCluster() {
    }

    /** Returns whether the cluster starts only when Quarkus would start Dev Services for Kafka. */
    static boolean isOnDemand() {
        String start = System.getProperty("klamm.start", "always").strip();
        if (!start.equalsIgnoreCase("always") && !start.equalsIgnoreCase("dev-services")) {
            throw new IllegalArgumentException("klamm.start must be always or dev-services, not '" + start + "'");
        }
        return start.equalsIgnoreCase("dev-services");
    }

    /** Begins a run. Returns false if one has already begun. */
    static synchronized boolean open() {
        if (isOpen) {
            return false;
        }
        if (!isOnDemand() && System.getProperty(SERVERS) == null && System.getenv("KAFKA_BOOTSTRAP_SERVERS") == null) {
            start(0, false);
            publish();
        }
        isOpen = true;
        return true;
    }

    static synchronized void close() {
        isOpen = false;
        if (klamm != null) {
            withdraw();
            ADDRESSES.clear();
            System.clearProperty(CONTROL);
            Klamm stopped = klamm;
            klamm = null;
            stopped.close();
        }
    }

    /** Returns the cluster, or null if it has not started. */
    static synchronized Klamm running() {
        return klamm;
    }

    /** Starts the cluster, unless it is running. A port of 0 is a free one. */
    static synchronized void start(int port, boolean needsRegistry) {
        if (klamm != null) {
            return;
        }
        boolean hasRegistry = Boolean.parseBoolean(System.getProperty("klamm.registry", String.valueOf(needsRegistry)));
        Options options = port == 0 ? options() : options().port(port);
        klamm = Klamm.start(hasRegistry ? options.service(Service.REGISTRY) : options);
        System.setProperty(CONTROL, klamm.controlUrl().toString());
        ADDRESSES.put(SERVERS, klamm.bootstrapServers());
        if (hasRegistry) {
            ADDRESSES.put(REGISTRY, klamm.url(Service.REGISTRY));
        }
    }

    /** Returns the settings that connect an application to the cluster. */
    static synchronized Map<String, String> addresses() {
        return new HashMap<>(ADDRESSES);
    }

    static synchronized void publish() {
        ADDRESSES.forEach(System::setProperty);
        isPublished = true;
    }

    static synchronized void withdraw() {
        if (isPublished) {
            ADDRESSES.keySet().forEach(System::clearProperty);
        }
        isPublished = false;
    }

    /** Parses the value of the setting {@code name}. */
    static int number(String name, String value) {
        try {
            return Integer.parseInt(value.strip());
        } catch (NumberFormatException error) {
            throw new IllegalArgumentException(name + " must be a whole number, not '" + value + "'", error);
        }
    }

    private static Options options() {
        Options options = new Options();
        for (String name : System.getProperties().stringPropertyNames()) {
            String value = System.getProperty(name);
            if (name.startsWith("klamm.") && !KNOWN.matcher(name).matches()) {
                DevServices.warn("The system property " + name + " has no effect. The properties are klamm.start, "
                        + "klamm.start-timeout, klamm.brokers, klamm.topics, klamm.seed, klamm.registry, "
                        + "klamm.failOnWarnings and klamm.setting.NAME.");
            }
            options = switch (name) {
                case "klamm.brokers" -> options.brokers(number(name, value));
                case "klamm.topics" -> options.topics(value.strip().split("\\s*,\\s*"));
                case "klamm.seed" -> options.seed(Path.of(value));
                default -> name.startsWith(SETTING)
                        ? options.setting(name.substring(SETTING.length()), value) : options;
            };
        }
        return options;
    }
}
