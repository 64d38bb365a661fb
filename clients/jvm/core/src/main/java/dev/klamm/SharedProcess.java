package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.BufferedReader;
import java.io.IOException;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeoutException;

/**
 * The process of `klamm embed --shared`, which serves many clusters. It ends with its last cluster, unless it is kept,
 * and at the latest with this JVM.
 *
 * <p>A JVM cannot change its working directory or its environment, so the requests name only the variable for the
 * cluster's stop timeout.
 */
final class SharedProcess {
    /** Stands for the response of a process that has ended. */
    private static final Map<String, Object> ENDED = Map.of("error", "klamm's process has ended unexpectedly");

    /** The process that gets the new clusters. The class's lock guards it, KEEPERS and each process's users. */
    private static SharedProcess current;
    /** While there are any, the current process stays without clusters. */
    private static final Set<Object> KEEPERS = new HashSet<>();

    private final List<String> command;
    private final Process process;
    private final Future<String> lastError;
    private final Map<Long, CompletableFuture<Map<String, Object>>> waiting = new ConcurrentHashMap<>();
    private CompletableFuture<Void> written = CompletableFuture.completedFuture(null);
    /** Why the program cannot serve this package, or null. */
    private volatile KlammException refusal;
    private volatile boolean hasEnded;
    private long lastId;
    private int users;

    /** A cluster in a shared process. */
    private record Lease(SharedProcess owner, long id, Duration patience, Map<String, Object> ready) implements Host {
        @Override
        public void stop() {
            owner.stop(id, patience);
        }
    }

    static {
        try {
            // The JVM delays its exit by 300 ms while a thread reads from the process.
            Runtime.getRuntime().addShutdownHook(new Thread(SharedProcess::retireCurrent, "klamm-exit"));
        } catch (IllegalStateException alreadyExiting) {
            // The process ends when its input closes.
        }
    }

    private SharedProcess(List<String> command) {
        this.command = command;
        process = Child.spawn(command, Map.of(), "embed", "--shared");
        lastError = Child.inBackground(() -> Child.passOnErrors(process));
        Child.inBackground(this::read);
    }

    /** Starts a cluster in the shared process, unless the environment asks for a process of its own. */
    static Host start(List<String> command, Options options, Map<String, String> environment) {
        boolean isOwn = "1".equals(environment.get("KLAMM_OWN_PROCESS"));
        return isOwn ? new Child(command, options) : startShared(command, options);
    }

    private static Host startShared(List<String> command, Options options) {
        String fields = "\"start\":" + Json.write(options.fields)
                + ",\"environment\":" + Json.write(Child.variables(options));
        while (true) {
            SharedProcess shared;
            long id;
            synchronized (SharedProcess.class) {
                if (current == null || current.hasEnded || !current.command.equals(command)) {
                    retireCurrent();
                    current = new SharedProcess(command);
                }
                shared = current;
                shared.users++;
                id = ++shared.lastId;
            }
            Map<String, Object> response = shared.awaitStart(id, fields, options.startTimeout);
            if (response.containsKey("ready")) {
                return new Lease(shared, id, Child.patience(options), Json.object(response.get("ready")));
            }
            boolean isUnfit = response == ENDED || response.containsKey("needs_new_process");
            shared.release(isUnfit);
            if (shared.refusal != null) {
                throw new KlammException(shared.refusal.getMessage()); // with the caller's stack trace
            }
            if (id == 1 || !isUnfit) { // otherwise an earlier test may have killed the process
                throw new KlammException(Json.string(response, "error"));
            }
        }
    }

    private Map<String, Object> awaitStart(long id, String fields, Duration timeout) {
        try {
            return call(id, fields, timeout);
        } catch (TimeoutException | InterruptedException error) {
            send(id, "\"stop\":true");
            release(true);
            throw Child.notStarted(error, timeout);
        }
    }

    private void stop(long id, Duration patience) {
        boolean isUnfit = true;
        boolean wasInterrupted = Thread.interrupted(); // as after a test's timeout
        try {
            isUnfit = call(id, "\"stop\":true", patience) == ENDED;
        } catch (TimeoutException error) {
            Warnings.print("a cluster did not stop within " + patience.toSeconds() + " s");
        } catch (InterruptedException error) {
            wasInterrupted = true;
        } finally {
            release(isUnfit);
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Ends a use of the process. With {@code isUnfit}, later clusters get a new process. */
    private void release(boolean isUnfit) {
        synchronized (SharedProcess.class) {
            users--;
            if (current == this && (isUnfit || users == 0 && KEEPERS.isEmpty())) {
                current = null;
            }
            if (users == 0 && current != this) {
                Child.kill(process);
            }
        }
    }

    /** See {@link Klamm#keepProcess}. */
    static synchronized Runnable keep() {
        Object keeper = new Object();
        KEEPERS.add(keeper);
        return () -> {
            synchronized (SharedProcess.class) {
                if (KEEPERS.remove(keeper) && KEEPERS.isEmpty() && current != null && current.users == 0) {
                    retireCurrent();
                }
            }
        };
    }

    /** Keeps new clusters away from the current process, and ends it once it has none. */
    private static synchronized void retireCurrent() {
        if (current != null) {
            current.users++;
            current.release(true);
        }
    }

    /** Sends a request, and waits for its response. Prints the response's warnings. */
    private Map<String, Object> call(long id, String fields, Duration timeout)
            throws InterruptedException, TimeoutException {
        CompletableFuture<Map<String, Object>> future = new CompletableFuture<>();
        waiting.put(id, future);
        try {
            send(id, fields);
            Map<String, Object> response = hasEnded ? ENDED : future.get(timeout.toMillis(), MILLISECONDS);
            if (response.containsKey("warnings")) {
                Json.strings(response, "warnings").forEach(Warnings::print);
            }
            return response;
        } catch (ExecutionException error) {
            throw new IllegalStateException(error); // the futures only get values
        } finally {
            waiting.remove(id);
        }
    }

    /** Writes a request in the background, because a process that hangs does not read. */
    private synchronized void send(long id, String fields) {
        byte[] line = ("{\"id\":" + id + "," + fields + "}\n").getBytes(UTF_8);
        written = written.thenRunAsync(() -> {
            try {
                process.getOutputStream().write(line);
                process.getOutputStream().flush();
            } catch (IOException ended) {
                // The output ends too.
            }
        }, writing -> Child.inBackground(Executors.callable(writing)));
    }

    private Void read() throws IOException, InterruptedException, ExecutionException {
        try {
            BufferedReader output = process.inputReader(UTF_8);
            checkGreeting(output.readLine());
            for (String line; (line = output.readLine()) != null && line.startsWith("{");) {
                Map<String, Object> response = Json.object(Json.parse(line));
                if (response.get("id") instanceof Long id) {
                    waiting.getOrDefault(id, new CompletableFuture<>()).complete(response);
                }
            }
        } catch (KlammException error) {
            refusal = error;
        } finally {
            hasEnded = true;
            waiting.values().forEach(future -> future.complete(ENDED));
        }
        return null;
    }

    /** Throws KlammException unless the program's first line has the version of this package. */
    private void checkGreeting(String line) throws InterruptedException, ExecutionException {
        if (line == null || !line.startsWith("{")) {
            throw Child.notKlamm(command.get(0), line != null ? line : lastError.get());
        }
        Executable.checkVersion(command.get(0), Json.object(Json.parse(line)));
    }
}
