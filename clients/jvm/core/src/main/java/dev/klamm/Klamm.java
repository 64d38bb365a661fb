package dev.klamm;

import java.net.URI;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * A Kafka-compatible cluster in a child process. It ends with {@link #close}, or with this JVM, even if that is killed.
 *
 * <pre>{@code
 * try (Klamm klamm = Klamm.start(new Options().topics("orders:3"))) {
 *     var producer = new KafkaProducer<>(klamm.clientProperties(), new StringSerializer(), new StringSerializer());
 * }
 * }</pre>
 */
public class Klamm extends Controls implements AutoCloseable {
    /** A node of the cluster. Its roles are "broker", "controller" or both. */
    public record Node(int id, String address, List<String> roles) {
    }

    private static final List<Klamm> RUNNING = new CopyOnWriteArrayList<>();

    private final Options options;
    private volatile Child child;

    /** A cluster that starts with {@link #launch}. */
    protected Klamm(Options options) {
        this.options = options;
    }

    public static Klamm start() {
        return start(new Options());
    }

    /** Returns when the cluster serves clients. */
    public static Klamm start(Options options) {
        Klamm klamm = new Klamm(options);
        klamm.launch();
        return klamm;
    }

    /** The clusters of this JVM, oldest first. */
    public static List<Klamm> running() {
        return List.copyOf(RUNNING);
    }

    protected final synchronized void launch() {
        child = new Child(Executable.command(System.getenv()), options);
        RUNNING.add(this);
    }

    public String bootstrapServers() {
        return Json.string(ready(), "bootstrap_servers");
    }

    /** A new map with the settings that a client needs: the addresses, and those for TLS and SASL. */
    public Map<String, Object> clientProperties() {
        return new LinkedHashMap<>(Json.object(ready().get("client_properties")));
    }

    public String clusterId() {
        return Json.string(ready(), "cluster_id");
    }

    public List<Node> nodes() {
        return Json.objects(ready().get("nodes")).stream().map(row -> new Node((int) Json.number(row, "id"),
                Json.string(row, "address"), ((List<?>) row.get("roles")).stream().map(String::valueOf).toList()))
                .toList();
    }

    /** The URL of a service on the first broker. */
    public String url(Service service) {
        String urls = Json.string(ready(), service.key());
        if (urls == null) {
            throw new IllegalStateException("the cluster was started without service(Service." + service + ")");
        }
        return urls.split(",")[0];
    }

    @Override
    public URI controlUrl() {
        return URI.create(Json.string(ready(), "control"));
    }

    /** Returns when the process has ended. Can be called again. */
    @Override
    public synchronized void close() {
        if (child != null) {
            RUNNING.remove(this);
            child.stop();
            child = null;
        }
    }

    private Map<String, Object> ready() {
        Child current = child;
        if (current == null) {
            throw new IllegalStateException("the cluster is not running: it has not been started yet, or is closed");
        }
        return current.ready;
    }
}
