package dev.klamm;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * The options of a cluster. By default it is one broker on a free port, with its data in memory. Each method returns
 * a changed copy. klamm checks the values when it starts.
 */
public final class Options {
    private static final String START_TIMEOUT = "klamm.start-timeout";
    private static final Duration STOP_TIMEOUT = Duration.ofSeconds(30);

    final Map<String, Object> fields;
    final Duration startTimeout;
    /** How long a clean stop may take before klamm kills the nodes. */
    final Duration stopTimeout;
    private final Calls calls;

    public Options() {
        this(Map.of(), Calls.NONE, defaultStartTimeout(),
                System.getProperty(START_TIMEOUT) == null ? STOP_TIMEOUT : defaultStartTimeout());
    }

    private Options(Map<String, Object> fields, Calls calls, Duration startTimeout, Duration stopTimeout) {
        this.calls = calls;
        this.fields = fields;
        this.startTimeout = startTimeout;
        this.stopTimeout = stopTimeout.compareTo(STOP_TIMEOUT) > 0 ? stopTimeout : STOP_TIMEOUT;
    }

    /** Reads a system property, because the clusters of Spring and Quarkus take no options. */
    private static Duration defaultStartTimeout() {
        String seconds = System.getProperty(START_TIMEOUT, "120").strip();
        if (!seconds.matches("[1-9]\\d{0,8}")) {
            throw new IllegalArgumentException("klamm.start-timeout must be a whole number of seconds, not " + seconds);
        }
        return Duration.ofSeconds(Integer.parseInt(seconds));
    }

    /** They have the ids 1, 2, and so on. */
    public Options brokers(int count) {
        return with("brokers", count);
    }

    /** Numbers the brokers from this id instead of 1. */
    public Options firstNodeId(int id) {
        return with("first_node_id", id);
    }

    /**
     * Sets each broker's listeners, instead of {@link #host} and {@link #port}. Port 0 is a free port, and a broker's
     * first listener is its bootstrap server. For two brokers:
     * {@code listeners("PLAINTEXT://localhost:9092", "PLAINTEXT://localhost:0")}.
     */
    public Options listeners(String... ofEachBroker) {
        return with("listeners", List.of(ofEachBroker));
    }

    /** Separate controllers. Without them, the brokers are the controllers. */
    public Options controllers(int count) {
        return with("controllers", count);
    }

    /** Adds topics to create at startup, such as "orders:6". */
    public Options topics(String... topics) {
        return adding("topics", List.of(topics));
    }

    /**
     * Adds a topic with the keys of a topic in a seed file, such as "partitions", "config" and "records". For example:
     * {@code topic("prices", Map.of("records", List.of(Map.of("key", "tea", "value", 350))))}.
     */
    public Options topic(String name, Map<String, ?> keys) {
        return adding("topics", List.of(Json.data(Json.with(keys, "name", name))));
    }

    /** Adds groups to create at startup, such as "billing" or "workers:share". */
    public Options groups(String... groups) {
        return adding("groups", List.of(groups));
    }

    /**
     * Adds a group with the keys "type" and "config". For example:
     * {@code group("workers", Map.of("type", "share", "config", Map.of("share.auto.offset.reset", "earliest")))}.
     */
    public Options group(String name, Map<String, ?> keys) {
        return adding("groups", List.of(Json.data(Json.with(keys, "name", name))));
    }

    /** Sets the content of a seed file, with the keys "topics" and "schemas", instead of {@link #seed}. */
    public Options seedData(Map<String, ?> content) {
        return with("seed", Json.data(content));
    }

    /** A file with topics, schemas and records for the start. */
    public Options seed(Path file) {
        return with("seed", file);
    }

    /** Adds a setting of the brokers, such as "num.partitions". */
    public Options setting(String name, Object value) {
        return settings(Map.of(name, value));
    }

    public Options settings(Map<String, ?> settings) {
        return merging("settings", settings);
    }

    /** Ignores unknown settings with a warning. A class that klamm lacks also needs allow("missing-protection"). */
    public Options skipUnsupported() {
        return with("skip_unsupported", true);
    }

    /** A server.properties. */
    public Options configFile(Path file) {
        return with("config_file", file);
    }

    /** The defaults of the settings: "test" unless another is named. */
    public Options profile(String name) {
        return with("profile", name);
    }

    /** Keeps the data there, not in memory. */
    public Options dataDir(Path directory) {
        return with("data_dir", directory);
    }

    /** Keeps the data in memory even if the settings name a directory. */
    public Options memory() {
        return with("memory", true);
    }

    /** The address on which the brokers listen. */
    public Options host(String host) {
        return with("host", host);
    }

    /** The port of the first broker; the others follow it. */
    public Options port(int first) {
        return with("port", first);
    }

    /** What clients need, such as "tls,scram". {@link Klamm#clientProperties} has their settings. */
    public Options secure(String kinds) {
        return with("secure", kinds);
    }

    /** Where the certificates are kept. */
    public Options secureDir(Path directory) {
        return with("secure_dir", directory);
    }

    /** Runs an HTTP service on a free port. */
    public Options service(Service service) {
        return service(service, 0);
    }

    public Options service(Service service, int port) {
        return with(service.key(), port);
    }

    /** Serves the console to other machines, too. */
    public Options consoleRemote() {
        return with("console_remote", true);
    }

    /** Adds web sites whose pages may use the HTTP services. */
    public Options httpOrigins(String... origins) {
        return adding("http_origins", List.of(origins));
    }

    /** Adds names under which browsers reach the HTTP services. */
    public Options httpHosts(String... hosts) {
        return adding("http_hosts", List.of(hosts));
    }

    /** Adds kinds of findings that do not stop the startup, such as "public-passwords". */
    public Options allow(String... kinds) {
        return adding("allow", List.of(kinds));
    }

    /** The feature levels of a release of Kafka, such as "4.1". The oldest is 4.0. */
    public Options releaseVersion(String release) {
        return with("release_version", release);
    }

    public Options feature(String name, int level) {
        return merging("features", Map.of(name, level));
    }

    /** A release of Kafka, or limits such as "Fetch=11". */
    public Options apiVersions(String limits) {
        return with("api_versions", limits);
    }

    /** Adds fault rules for the start, such as "api=Produce,nth=2,do=lose_response". */
    public Options faults(String... rules) {
        return adding("faults", List.of(rules));
    }

    /** Adds a fault rule for the start. By default, its hits have no limit. */
    public Options fault(Rule rule) {
        rule.warnOfLosses();
        return adding("faults", List.of(rule.keys));
    }

    /** Opens a control port for other programs: "9080" or "host:port". */
    public Options control(String address) {
        return with("control", address);
    }

    /**
     * How long the start may take. The default is the system property klamm.start-timeout in seconds, or 120 s. If you
     * set either, a clean stop may take as long, instead of 30 s.
     */
    public Options startTimeout(Duration timeout) {
        return new Options(fields, calls, timeout, timeout);
    }

    void warnOfLosses() {
        calls.warnOfLosses("Options", Map.of("seed", "put all data into one seed",
                "secure", "write secure(\"tls,scram\")", "api_versions", "write apiVersions(\"3.9,Fetch=11\")"));
    }

    private Options with(String name, Object value) {
        Map<String, Object> changed = new LinkedHashMap<>(fields);
        changed.put(name, value);
        return new Options(changed, calls.plus(name, value), startTimeout, stopTimeout);
    }

    private Options adding(String name, List<?> items) {
        List<Object> all = new ArrayList<>((List<?>) fields.getOrDefault(name, List.of()));
        all.addAll(items);
        return with(name, all);
    }

    private Options merging(String name, Map<String, ?> entries) {
        Map<String, Object> all = new LinkedHashMap<>(Json.object(fields.getOrDefault(name, Map.of())));
        all.putAll(entries);
        return with(name, all);
    }
}
