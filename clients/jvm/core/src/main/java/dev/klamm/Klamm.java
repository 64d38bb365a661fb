package dev.klamm;

import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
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
        /** Is called for each fault rule that is added after startup. */
        void added(Klamm klamm, Fault fault);

        void launched(Klamm klamm, Application application);

        /** Is called for each {@link Failure}. */
        default void caused(Klamm klamm, Failure failure) {
        }

        /** Is called before a running cluster is closed. */
        void closing(Klamm klamm);
    }

    private static final Duration RECHECK_TIMEOUT = Duration.ofSeconds(3);
    private static final List<Observer> OBSERVERS = new CopyOnWriteArrayList<>();
    private static final List<Klamm> RUNNING = new CopyOnWriteArrayList<>();
    private static final List<Consumer<Klamm>> RESET_LISTENERS = new CopyOnWriteArrayList<>();

    private final Supplier<Host> newHost;
    private final int startupRuleCount;
    /** The rules that {@link #close} has to check, unless something else does so first. */
    private final List<Fault> faults = new CopyOnWriteArrayList<>();
    /** The failures that {@link #close} has to undo, unless something else does so first. */
    private final Deque<Failure> causedFailures = new ConcurrentLinkedDeque<>();
    /** The topics that have a check for absence, which {@link #endChecks} has to repeat. */
    private final Set<String> checkedTopics = ConcurrentHashMap.newKeySet();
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
        host = started;
        RUNNING.add(this);
        for (int id = 1; id <= startupRuleCount; id++) {
            added(new Fault(this, id, true));
        }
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

    @Override
    protected void added(Fault fault) {
        faults.removeIf(earlier -> earlier.isChecked);
        faults.add(fault);
        if (fault.id() > startupRuleCount) {
            OBSERVERS.forEach(observer -> observer.added(this, fault));
        }
    }

    @Override
    void applied(String name, Map<String, ?> arguments, Object result) {
        if (result != null) {
            causedFailures.removeIf(failure -> failure.isOverAfter(name, arguments));
            if (name.equals("wait") && arguments.get("max_records") != null
                    || name.equals("records") && result.equals(List.of())
                    || arguments.containsKey("checks_absence")) {
                checkedTopics.add(String.valueOf(arguments.get("topic")));
            } else if (name.equals("restore")) {
                checkedTopics.clear(); // it repeats the checks itself, and drops them
            }
        }
        Failure.of(this, name, arguments).ifPresent(this::caused);
    }

    /**
     * Repeats the checks for absence of a test that is over. A test framework's integration calls this once the test's
     * applications have stopped. It never throws, and gives up if the cluster does not respond.
     *
     * @param hasPassed false only makes the cluster forget the checks, so that a later test gets no warning for them
     */
    public void endChecks(boolean hasPassed) {
        List<String> topics = List.copyOf(checkedTopics);
        checkedTopics.removeAll(topics);
        Consumer<String> onWarning = hasPassed ? Warnings::warn : text -> { };
        try {
            for (String topic : topics) {
                // The second limit is for a process that is frozen, and so cannot time out.
                var outcome = new CompletableFuture<>().orTimeout(2 * RECHECK_TIMEOUT.toSeconds(), TimeUnit.SECONDS);
                Map<String, Object> arguments = Map.of("topic", topic, "forgets", !hasPassed);
                Supervisor.interruptibly(() -> within(RECHECK_TIMEOUT).send("recheck", arguments, onWarning), outcome);
            }
        } catch (RuntimeException unavailable) {
            // The cluster has stopped, or has an outage.
        }
    }

    /** Is called for each {@link Failure}. */
    protected void caused(Failure failure) {
        causedFailures.push(failure);
        OBSERVERS.forEach(observer -> observer.caused(this, failure));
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

    /** A test that has read the hits of a rule from {@link #control} may expect none. */
    @Override
    void inspected(Object ruleId) {
        faults.stream().filter(fault -> fault.isByName && Long.valueOf(fault.id()).equals(ruleId))
                .forEach(fault -> fault.mayBeUnused = true);
    }

    /** Only warns of unused startup rules, because they may be meant for tests that have not run. */
    protected final void excuseStartupRules() {
        faults.stream().filter(fault -> fault.id() <= startupRuleCount).forEach(fault -> fault.mayBeUnused = true);
    }

    @Override
    protected void resetting() {
        faults.stream().filter(fault -> !fault.isChecked).forEach(Fault::findAddedRules);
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
            List<AssertionError> unused = closeFaults(); // first, because a rule can hold an application's request
            for (Failure failure; (failure = causedFailures.poll()) != null;) {
                if (!failure.outlastsPassedTest()) {
                    failure.undo();
                } else if (!(host instanceof Attachment)) {
                    failure.forget();
                }
            }
            for (Application application : supervisor.close()) {
                try {
                    application.close();
                } catch (RuntimeException | AssertionError error) {
                    failures.add(error);
                }
            }
            failures.addAll(unused); // last, because a crash may be the reason
            endChecks(failures.isEmpty());
            Warnings.takeOutsideTests().filter(warned -> failures.isEmpty()).ifPresent(failures::add);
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

    private List<AssertionError> closeFaults() {
        List<AssertionError> failures = new ArrayList<>();
        for (Fault fault; (fault = nextUnchecked()) != null;) { // closing a rule can reveal those that it has added
            try {
                fault.closeLeftOver();
            } catch (AssertionError error) {
                failures.add(error);
            } catch (KlammException | IllegalStateException error) { // the test may have killed the cluster on purpose
                warn("cannot check whether fault " + fault.id() + " has applied: " + error);
            }
        }
        return failures;
    }

    private Fault nextUnchecked() {
        return faults.stream().filter(fault -> !fault.isChecked).findFirst().orElse(null);
    }

    /** Checks the rules of the clusters that nothing has closed. Test runners no longer show System.err by then. */
    private static void warnOfUnusedRules() {
        PrintStream output = new PrintStream(new FileOutputStream(FileDescriptor.err), true);
        RUNNING.stream().flatMap(klamm -> klamm.closeFaults().stream()).forEach(failure -> output.println(
                "klamm: " + failure.getMessage() + ". Close the cluster after its tests, so that this fails them."));
    }

    private synchronized void stopHost() {
        if (host != null) {
            RUNNING.remove(this);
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
