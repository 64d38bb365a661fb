package dev.klamm;

import dev.klamm.ClusterScope.Ending;
import dev.klamm.ClusterScope.Outcome;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;
import java.net.URI;
import java.util.ArrayList;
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

    /** Tells a test framework's integration what happens to the clusters of this JVM; see {@link #observe}. */
    public interface Observer {
        /** Returns the scope of the running test or class that a call of this thread belongs to, if any. */
        Optional<ClusterScope> scopeOf(Klamm klamm);

        void launched(Klamm klamm, Application application);

        /** Is called before a running cluster is closed. */
        void closing(Klamm klamm);
    }

    private static final List<Observer> OBSERVERS = new CopyOnWriteArrayList<>();
    private static final List<Klamm> RUNNING = new CopyOnWriteArrayList<>();
    private static final List<Consumer<Klamm>> RESET_LISTENERS = new CopyOnWriteArrayList<>();

    private final Supplier<Host> newHost;
    private final int startupRuleCount;
    /** Has the calls outside tests. Null before the first launch. */
    private volatile ClusterScope ownScope;
    private volatile Host host;
    /** The host's description, with the addresses of the latest relocation. */
    private volatile Map<String, Object> description;
    /** Null before the first launch. */
    private volatile Supervisor supervisor;

    static {
        try {
            Runtime.getRuntime().addShutdownHook(new Thread(Klamm::warnOfUnusedRules, "klamm-rules"));
        } catch (IllegalStateException alreadyExiting) {
            // No test is running.
        }
    }

    /** A cluster that starts with {@link #launch}. */
    protected Klamm(Options options) {
        newHost = () -> {
            options.warnOfLosses();
            return SharedProcess.start(Executable.command(System.getenv()), options, System.getenv());
        };
        startupRuleCount = ((List<?>) options.fields.getOrDefault("faults", List.of())).size();
    }

    /** A running cluster that {@link #launch} attaches to. An empty URL stands for the variable KLAMM_CONTROL. */
    protected Klamm(Optional<URI> controlUrl) {
        newHost = () -> new Attachment(controlUrl.orElse(null), System.getenv());
        startupRuleCount = 0;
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
     * checks and removes its fault rules, and the cluster keeps running.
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

    /** Adds an observer until this JVM exits. */
    public static void observe(Observer observer) {
        OBSERVERS.add(observer);
    }

    protected final synchronized void launch() {
        Warnings.areFailures(); // refuses an invalid value
        supervisor = new Supervisor(this);
        Host started = newHost.get();
        description = started.ready();
        ownScope = new ClusterScope(URI.create(Json.string(description, "control")), !(started instanceof Attachment));
        ownScope.hasRules.set(startupRuleCount > 0);
        host = started;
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
     * To see a crash of Kafka Streams, the callback must be a method of the KafkaStreams object, or of one that has it
     * in a field.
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
        return startApplication("`" + command.forCluster(bootstrapServers(), null) + "`",
                () -> new CommandLaunch(withCurrentAddresses(command), supervisor));
    }

    /** Asks the cluster for its addresses, which a failure can change. If it cannot tell, the known ones apply. */
    private Command withCurrentAddresses(Command command) {
        Map<String, Object> current = description;
        try {
            current = Attachment.describe(URI.create(Json.string(current, "control") + "/cluster"));
        } catch (KlammException unavailable) {
            // The test may have killed the cluster on purpose.
        }
        String urls = (String) current.getOrDefault("available_registry", current.get(Service.REGISTRY.key()));
        return command.forCluster(Json.string(current, "bootstrap_servers"), urls == null ? null : urls.split(",")[0]);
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
        OBSERVERS.forEach(observer -> observer.launched(this, application));
    }

    /** Is called if the cluster is used while it is not running. A subclass can then {@link #launch} it. */
    protected void usedWhileStopped() {
    }

    /** Throws the crash of an application as an {@link ApplicationException}, unless it has been thrown already. */
    public void throwIfCrashed() {
        if (supervisor != null) {
            supervisor.throwIfCrashed();
        }
    }

    /** Returns the scope for the calls outside tests. Only a test framework's integration needs it. */
    public ClusterScope ownScope() {
        return ownScope;
    }

    @Override
    protected ClusterScope scope() {
        ready();
        return OBSERVERS.stream().flatMap(observer -> observer.scopeOf(this).stream()).findFirst().orElse(ownScope);
    }

    @Override
    synchronized void relocated(Map<String, Object> state) {
        Object servers = state.get("bootstrap_servers");
        Map<String, Object> changed = Json.with(description, "bootstrap_servers", servers);
        changed.put("client_properties", Json.with(clientProperties(), "bootstrap.servers", servers));
        changed.put("nodes", Json.objects(description.get("nodes")).stream().map(node ->
                node.get("id").equals(state.get("id")) ? Json.with(node, "address", state.get("address")) : node)
                .toList());
        description = changed;
    }

    /** Only warns of unused startup rules, because they may be meant for tests that have not run. */
    protected final void excuseStartupRules() {
        try {
            for (int id = 1; id <= startupRuleCount && host != null; id++) {
                send("wait", Json.of("fault", id, "hits", 0, "excuses", true));
            }
        } catch (KlammException unavailable) {
            // The end of the scope warns of that.
        }
    }

    @Override
    protected void resetting() {
        RESET_LISTENERS.forEach(listener -> listener.accept(this));
    }

    @Override
    <T> T guarded(Supplier<T> wait) {
        ready();
        return supervisor.guard(wait);
    }

    /**
     * Checks the fault rules, stops the applications, and returns when the cluster has stopped. Can be called again.
     *
     * @throws ApplicationException if an application has crashed unnoticed, or fails to stop
     * @throws AssertionError if a rule's control has failed, a rule has never applied and is not optional, or there are
     *     {@link Warnings} that must fail a test, and no test is running
     */
    @Override
    public void close() {
        if (host == null) {
            return;
        }
        List<Throwable> failures = new ArrayList<>();
        try {
            OBSERVERS.forEach(observer -> observer.closing(this));
            // First, because a rule can hold an application's request.
            List<AssertionError> unused = shown(ownScope.end(Outcome.PASSED, true, false));
            ownScope.hasRules.set(false);
            unused.forEach(failure -> warnOfFailedClose(failure.getMessage()));
            for (Application application : supervisor.close()) {
                try {
                    application.close();
                } catch (RuntimeException | AssertionError error) {
                    failures.add(error);
                }
            }
            failures.addAll(unused); // last, because a crash may be the reason
            Ending ending = ownScope.end(Outcome.PASSED, false, false);
            if (failures.isEmpty()) {
                failures.addAll(shown(ending));
            }
            Warnings.takeOutsideTests().filter(warned -> failures.isEmpty()).ifPresent(failures::add);
            saveRuleStates();
        } finally {
            stopHost();
        }
        if (!failures.isEmpty()) {
            failures.stream().skip(1).forEach(failures.get(0)::addSuppressed);
            if (failures.get(0) instanceof AssertionError error) {
                throw error;
            }
            throw (RuntimeException) failures.get(0);
        }
    }

    private void saveRuleStates() {
        try {
            List.copyOf(ownScope.faults).forEach(Fault::saveState);
        } catch (KlammException unavailable) {
            // The test may have killed the cluster on purpose.
        }
    }

    private static List<AssertionError> shown(Ending ending) {
        ending.warnings().forEach(Warnings::warn);
        return ending.failures();
    }

    /** Checks the rules of the clusters that nothing has closed. Test runners no longer show System.err by then. */
    private static void warnOfUnusedRules() {
        PrintStream output = new PrintStream(new FileOutputStream(FileDescriptor.err), true);
        RUNNING.stream().filter(klamm -> klamm.ownScope.hasRules.get())
                .flatMap(klamm -> shown(klamm.ownScope.end(Outcome.PASSED, true, false)).stream())
                .forEach(failure -> output.println("klamm: " + failure.getMessage()
                        + ". Close the cluster after its tests, so that this fails them."));
    }

    private synchronized void stopHost() {
        if (host != null) {
            RUNNING.remove(this);
            ownScope.isClosed.set(true);
            ownScope.isGone.set(!(host instanceof Attachment)); // a test that fails can still end its outage
            host.stop();
            host = null;
        }
    }

    private Map<String, Object> ready() {
        if (host == null) {
            usedWhileStopped();
        }
        if (host == null) {
            throw new IllegalStateException("the cluster is not running: it has not been started yet, or is closed");
        }
        return description;
    }
}
