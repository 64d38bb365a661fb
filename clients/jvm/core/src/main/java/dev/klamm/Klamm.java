package dev.klamm;

import java.net.URI;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * A Kafka-compatible cluster in a child process. It ends with {@link #close}, or with this JVM, even if that is killed.
 * Clusters that run at the same time share one child process; see {@link #keepProcess}.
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
    private static final List<Consumer<Klamm>> RESET_LISTENERS = new CopyOnWriteArrayList<>();

    private final Supplier<Host> newHost;
    private volatile Host host;
    private volatile Supervisor supervisor = new Supervisor(this);

    /** A cluster that starts with {@link #launch}. */
    protected Klamm(Options options) {
        newHost = () -> SharedProcess.start(Executable.command(System.getenv()), options, System.getenv());
    }

    /** A running cluster that {@link #launch} attaches to. An empty URL stands for the variable KLAMM_CONTROL. */
    protected Klamm(Optional<URI> controlUrl) {
        newHost = () -> new Attachment(controlUrl.orElse(null), System.getenv());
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

    /**
     * Keeps the child process when its last cluster closes, so that the next cluster starts within milliseconds.
     * Returns the function that ends this. Without a call of that function, the process stays until this JVM exits.
     */
    public static Runnable keepProcess() {
        return SharedProcess.keep();
    }

    /** Attaches to the cluster whose control URL is in the variable KLAMM_CONTROL. */
    public static Klamm attach() {
        Klamm klamm = new Klamm(Optional.empty());
        klamm.launch();
        return klamm;
    }

    /**
     * Attaches to a cluster that something else has started. {@link #close} then stops this object's applications and
     * clears its fault rules, and the cluster keeps running.
     *
     * @param controlUrl comes from {@link #controlUrl} or `klamm start --control`
     * @throws KlammException if no control port responds there, or if the port needs TLS or a login
     */
    public static Klamm attach(URI controlUrl) {
        Klamm klamm = new Klamm(Optional.of(controlUrl));
        klamm.launch();
        return klamm;
    }

    /** The clusters of this JVM, oldest first. */
    public static List<Klamm> running() {
        return List.copyOf(RUNNING);
    }

    /**
     * Calls a listener before any cluster of this JVM is reset or restored, so that a test framework can save the
     * report. Returns the function that removes the listener.
     */
    public static Runnable beforeEachReset(Consumer<Klamm> listener) {
        RESET_LISTENERS.add(listener);
        return () -> RESET_LISTENERS.remove(listener);
    }

    protected final synchronized void launch() {
        supervisor = new Supervisor(this);
        host = newHost.get();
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

    /**
     * Runs the application under test on a thread, which is interrupted to stop it. If the task throws, the current or
     * next wait throws an {@link ApplicationException}.
     *
     * <pre>{@code
     * klamm.run(() -> Billing.serve(klamm.clientProperties()));
     * }</pre>
     */
    public Application run(Application.Task task) {
        return run(task, null);
    }

    /**
     * Runs a task that a callback stops instead of an interruption: {@code run(billing::serve, billing::stop)}. The
     * callback also runs if the task has already returned, as in {@code run(streams::start, streams::close)}.
     */
    public Application run(Application.Task task, Runnable stop) {
        Objects.requireNonNull(task, "task");
        String place = StackWalker.getInstance().walk(frames -> frames
                .filter(frame -> !frame.getClassName().equals(Klamm.class.getName())).findFirst()
                .map(frame -> frame.getFileName() + ":" + frame.getLineNumber()).orElse("the test"));
        return startApplication("from " + place, () -> new TaskLaunch(task, stop));
    }

    /**
     * Runs the application under test as a process, and copies its output to System.out. An exit status other than 0 is
     * a crash. The process gets the cluster's address in KAFKA_BOOTSTRAP_SERVERS and SPRING_KAFKA_BOOTSTRAP_SERVERS.
     *
     * @throws ApplicationException if the command cannot be started
     */
    public Application run(Command command) {
        String registry = ready().get(Service.REGISTRY.key()) == null ? null : url(Service.REGISTRY);
        Command completed = command.forCluster(bootstrapServers(), registry);
        return startApplication("`" + completed + "`", () -> new CommandLaunch(completed));
    }

    private Application startApplication(String name, Supplier<Launch> newLaunch) {
        ready();
        Application application = new Application(supervisor, name, newLaunch);
        application.restart();
        launched(application);
        return application;
    }

    /** Is called for each new application. */
    protected void launched(Application application) {
    }

    @Override
    protected void added(Fault fault) {
        host().added(fault);
    }

    @Override
    protected void resetting() {
        RESET_LISTENERS.forEach(listener -> listener.accept(this));
    }

    @Override
    <T> T guarded(Supplier<T> wait) {
        return supervisor.guard(wait);
    }

    /**
     * Stops the applications, and returns when the cluster has stopped. Can be called again.
     *
     * @throws ApplicationException if an application has crashed unnoticed, or does not stop
     */
    @Override
    public void close() {
        try {
            supervisor.close();
        } finally {
            stopHost();
        }
    }

    private synchronized void stopHost() {
        if (host != null) {
            RUNNING.remove(this);
            host.stop();
            host = null;
        }
    }

    private Map<String, Object> ready() {
        return host().ready();
    }

    private Host host() {
        Host current = host;
        if (current == null) {
            throw new IllegalStateException("the cluster is not running: it has not been started yet, or is closed");
        }
        return current;
    }
}
