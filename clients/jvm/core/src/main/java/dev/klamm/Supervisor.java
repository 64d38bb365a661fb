package dev.klamm;

import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Supplier;
import java.util.stream.Collectors;

/** Keeps a cluster's applications, and ends the test's waits when one of them crashes. */
final class Supervisor {
    private final Controls controls;
    private final Set<Application> applications = new LinkedHashSet<>();
    /** The crashes that have not been thrown yet. */
    private final Map<Application, ApplicationException> crashes = new LinkedHashMap<>();
    private final List<CompletableFuture<?>> waits = new ArrayList<>();
    private boolean isClosed;

    Supervisor(Controls controls) {
        this.controls = controls;
    }

    static Thread newThread(Runnable work) {
        Thread thread = new Thread(work, "klamm-application");
        thread.setDaemon(true);
        return thread;
    }

    synchronized void starting(Application application) {
        if (isClosed) {
            throw new IllegalStateException("cannot start " + application + ": the cluster is closed");
        }
        applications.add(application);
    }

    synchronized void forget(Application application) {
        applications.remove(application);
    }

    void note(String text, boolean isCause) {
        try {
            controls.note(Json.wellFormed(text), isCause, null);
        } catch (KlammException | IllegalStateException stopped) {
            // The cluster has stopped, so there is no report that needs the line.
        }
    }

    synchronized void crashed(Application application, ApplicationException crash) {
        boolean isDelivered = false;
        for (CompletableFuture<?> wait : waits) {
            isDelivered |= wait.completeExceptionally(crash);
        }
        if (!isDelivered) {
            crashes.put(application, crash);
        }
    }

    synchronized void throwCrash(Application application) {
        ApplicationException crash = crashes.remove(application);
        if (crash != null) {
            crash.fillInStackTrace();
            throw crash;
        }
    }

    /** Returns the result of a wait. If an application has crashed, or crashes meanwhile, throws that crash. */
    <T> T guard(Supplier<T> wait) {
        CompletableFuture<T> outcome = new CompletableFuture<>();
        synchronized (this) {
            crashes.keySet().stream().findFirst().ifPresent(this::throwCrash);
            waits.add(outcome);
        }
        try {
            // A blocked HttpURLConnection cannot be interrupted, so the request gets its own thread.
            return outcome.completeAsync(wait, work -> newThread(work).start()).join();
        } catch (CompletionException error) {
            if (error.getCause() instanceof ControlException cause && cause.status() == 408) {
                throw new ControlException(cause.getMessage() + lastOutputs(), 408, cause.saw());
            } else if (error.getCause() instanceof RuntimeException cause) {
                cause.fillInStackTrace(); // to show the test's line
                throw cause;
            }
            throw error;
        } finally {
            synchronized (this) {
                waits.remove(outcome);
            }
        }
    }

    /** Returns the last lines of the running commands, which may explain a timeout. */
    private synchronized String lastOutputs() {
        return applications.stream().map(Application::lastOutput).collect(Collectors.joining());
    }

    /** Stops all applications, latest first. Throws the first failure, with the others as suppressed ones. */
    void close() {
        List<Application> all;
        synchronized (this) {
            isClosed = true;
            all = new ArrayList<>(applications);
        }
        Collections.reverse(all);
        RuntimeException first = null;
        for (Application application : all) {
            try {
                application.close();
            } catch (RuntimeException error) {
                if (first == null) {
                    first = error;
                } else {
                    first.addSuppressed(error);
                }
            }
        }
        if (first != null) {
            throw first;
        }
    }
}
