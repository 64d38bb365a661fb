package dev.klamm.spring;

import static java.util.stream.Collectors.joining;

import dev.klamm.Options;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.IntStream;
import org.apache.kafka.common.utils.AppInfoParser;

/** Translates the ports and properties of an embedded broker into a cluster with the ids and listeners of Spring's. */
final class Layout {
    private static final String CONTROLLER_NAMES = "controller.listener.names";
    private static final String PROTOCOL_MAP = "listener.security.protocol.map";
    private static final String EXTERNAL = "EXTERNAL";
    private static final String PLAINTEXT = "PLAINTEXT";
    private static final Set<String> CHOSEN_BY_KLAMM = Set.of("process.roles", "node.id", "controller.quorum.voters",
            "controller.quorum.bootstrap.servers");
    private static final Set<String> DIRECTORIES = Set.of("log.dir", "log.dirs", "metadata.log.dir");

    /** The listeners in the user's order. */
    final List<Listener> listeners;
    private final Map<String, String> settings = new HashMap<>();
    private final int[] ports;
    private final boolean isKraft;
    private final Set<String> controllerNames;
    private final String clientListener;
    private int firstId;

    /** `defaults` are the settings that Spring gives its broker, and `given` are the user's. */
    Layout(boolean isKraft, int[] ports, Map<String, String> defaults, Map<String, Object> given) {
        this.isKraft = isKraft;
        this.ports = ports.clone();
        settings.putAll(kafkaDefaults(ports.length));
        settings.putAll(defaults);
        given.forEach((name, value) -> settings.put(name, text(value)));
        String chosen = settings.remove("listeners");
        listeners = Listener.parse(chosen != null ? chosen : (isKraft ? EXTERNAL : PLAINTEXT) + "://localhost:0");
        controllerNames = new TreeSet<>(List.of(
                settings.getOrDefault(CONTROLLER_NAMES, "CONTROLLER").strip().toUpperCase(Locale.ROOT).split(" *, *")));
        List<String> names = listeners.stream().map(Listener::name).filter(name -> !controllerNames.contains(name))
                .toList();
        clientListener = isKraft && names.contains(EXTERNAL) ? EXTERNAL
                : names.contains(PLAINTEXT) || names.isEmpty() ? PLAINTEXT : names.get(0);
        // In ZooKeeper mode, Spring refuses KRaft's listeners without a protocol map. klamm accepts them.
        if (names.contains(EXTERNAL) && (isKraft || !settings.containsKey(PROTOCOL_MAP))) {
            addKraftListenerSettings(names);
        }
        removeOwnSettings();
    }

    /** Undoes the changes that klamm makes to Kafka's defaults in a test cluster, and those of Kafka 4 for Kafka 3. */
    private static Map<String, String> kafkaDefaults(int count) {
        Map<String, String> defaults = new HashMap<>();
        if (count > 1) {
            defaults.putAll(Map.of("default.replication.factor", "1", "transaction.state.log.replication.factor", "3",
                    "transaction.state.log.min.isr", "2", "share.coordinator.state.topic.replication.factor", "3",
                    "share.coordinator.state.topic.min.isr", "2", "replica.lag.time.max.ms", "30000",
                    "broker.session.timeout.ms", "9000"));
        }
        if (AppInfoParser.getVersion().startsWith("3.")) {
            defaults.put("log.message.timestamp.after.max.ms", String.valueOf(Long.MAX_VALUE));
        }
        return defaults;
    }

    /** Formats the objects that Kafka accepts as values, such as lists and classes. */
    private static String text(Object value) {
        if (value instanceof List<?> items) {
            return items.stream().map(Layout::text).collect(joining(","));
        }
        return value instanceof Class<?> type ? type.getName() : String.valueOf(value);
    }

    private void addKraftListenerSettings(List<String> names) {
        String plaintext = names.contains(PLAINTEXT) ? ",PLAINTEXT:PLAINTEXT" : "";
        settings.putIfAbsent(PROTOCOL_MAP, "EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT" + plaintext);
        if (!settings.containsKey("security.inter.broker.protocol")) {
            settings.putIfAbsent("inter.broker.listener.name", EXTERNAL);
        }
    }

    private void removeOwnSettings() {
        if (ports.length == 1 && settings.containsKey("broker.id")) {
            String id = settings.remove("broker.id").strip();
            if (!id.matches("-1|\\d{1,9}")) {
                throw new IllegalArgumentException("broker.id: expected a number, but got '" + id + "'");
            }
            firstId = id.equals("-1") ? 1001 : Integer.parseInt(id); // the first id that ZooKeeper generates
            settings.remove("node.id", id);
        }
        settings.remove("node.id", String.valueOf(firstId));
        for (String name : new TreeSet<>(settings.keySet())) {
            boolean isPerNode = ports.length > 1 && (name.equals("broker.id") || name.equals(CONTROLLER_NAMES));
            if (DIRECTORIES.contains(name) || CHOSEN_BY_KLAMM.contains(name) || isPerNode) {
                settings.remove(name);
                Warnings.print(name + " has no effect: "
                        + (DIRECTORIES.contains(name) ? "the data is in memory" : "klamm chooses it for each node"));
            }
        }
        if (ports.length > 1) {
            settings.computeIfPresent("advertised.listeners", (name, text) -> Listener.parse(text).stream()
                    .filter(each -> !controllerNames.contains(each.name())).map(String::valueOf).collect(joining(",")));
        }
    }

    /** Returns a broker's listeners, beginning with the one that Spring gives to clients. */
    List<Listener> listenersOf(int index, boolean withFixedPorts) {
        List<Listener> own = new ArrayList<>();
        for (Listener each : listeners) {
            boolean isForClients = each.name().equals(clientListener);
            boolean isForControllers = controllerNames.contains(each.name());
            if (!withFixedPorts && (isForClients || isForControllers)) {
                each = each.withPort(0);
            } else if (isForClients && (each.port() == 0 || isKraft && ports[index] != 0)) {
                each = each.withPort(ports[index]);
            }
            if (!isForControllers || ports.length == 1) { // in a cluster, klamm adds the controller listeners
                own.add(each);
            }
        }
        own.sort(Comparator.comparing(each -> !each.name().equals(clientListener)));
        return own;
    }

    /** Returns whether the user has chosen a port that Spring's KRaft broker would replace with a free one. */
    boolean hasOptionalPorts() {
        return isKraft && IntStream.range(0, ports.length)
                .anyMatch(index -> !listenersOf(index, true).equals(listenersOf(index, false)));
    }

    boolean usesSasl() {
        String protocols = settings.getOrDefault(PROTOCOL_MAP, listeners.toString());
        return protocols.toUpperCase(Locale.ROOT).contains("SASL_");
    }

    Options options(boolean withFixedPorts) {
        String[] ofEachBroker = IntStream.range(0, ports.length)
                .mapToObj(index -> listenersOf(index, withFixedPorts).stream().map(String::valueOf)
                        .collect(joining(",")))
                .toArray(String[]::new);
        Options options = new Options().profile("kafka").memory().skipUnsupported().brokers(ports.length)
                .firstNodeId(firstId).listeners(ofEachBroker).settings(settings);
        // With ZooKeeper, the cluster works however many brokers are down, so they must not form the quorum.
        return isKraft || ports.length == 1 ? options : options.controllers(1);
    }
}
