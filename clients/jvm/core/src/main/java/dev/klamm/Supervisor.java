package dev.klamm;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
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
    private volatile long lastStopMs;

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

    void note(String text) {
        note(text, false, "", false);
    }

    void noteCrash(String text, String output) {
        note(text, true, output, false);
    }

    void noteEnd(String text) {
        note(text, false, "", true);
    }

    /** Keeps later timeouts from naming an application that had ended by itself. The timeline gets no line. */
    void dismiss(String name) {
        redact("the test stops " + name, "");
    }

    private void note(String text, boolean isCause, String output, boolean hasEnded) {
        try {
            controls.noteApplication(text, isCause, output, hasEnded);
        } catch (KlammException | IllegalStateException ignored) {
            // The cluster has stopped.
        }
    }

    /** Has the cluster hide the secrets in a command's name or output. If it cannot, returns `fallback`. */
    String redact(String text, String fallback) {
        try {
            return text.isEmpty() ? "" : controls.redact(text);
        } catch (KlammException | IllegalStateException error) {
            return fallback;
        }
    }

    /** Returns the cluster's verdict on a command that has ended; see {@link Controls#judgeShutdown}. */
    Map<String, Object> judgeShutdown(Integer status, Integer expected, String before, String after, String leftGroup) {
        try {
            return controls.judgeShutdown(status, expected, before, after, leftGroup);
        } catch (KlammException | IllegalStateException error) {
            return Json.of("has_failed", false, "reason", status == null ? "" : "klamm could not judge its shutdown");
        }
    }

    /** Notes that the test has stopped an application, which explains the departures of consumers until now. */
    void stopped() {
        lastStopMs = System.currentTimeMillis();
    }

    /** Returns the groups that a consumer of the application has left unasked since that time. */
    List<String> groupsLeftUnasked(long sinceMs, Duration timeout) {
        try {
            return controls.within(timeout).groupsLeftUnasked(Math.max(sinceMs, lastStopMs));
        } catch (KlammException | IllegalStateException error) {
            return List.of(); // Apache Kafka and a cluster that is down cannot tell
        }
    }

    /** Gives a crash to the running waits. It is kept if there are none, or if a stop is about to throw it. */
    synchronized void crashed(Application application, ApplicationException crash, boolean isStopping) {
        boolean isDelivered = false;
        for (CompletableFuture<?> wait : waits) {
            isDelivered |= !isStopping && wait.completeExceptionally(crash);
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
            return interruptibly(wait, outcome);
        } catch (ControlException error) {
            if (error.status() != 408) {
                throw error;
            }
            var explained = new ControlException(error.getMessage() + lastOutputs(), 408, error.saw());
            List.of(error.getSuppressed()).forEach(explained::addSuppressed);
            throw explained;
        } finally {
            synchronized (this) {
                waits.remove(outcome);
            }
        }
    }

    /**
     * Runs a wait until it completes {@code outcome}, something else does, or this thread is interrupted. A blocked
     * HttpURLConnection ignores interruptions, so the wait gets its own thread.
     */
    static <T> T interruptibly(Supplier<T> wait, CompletableFuture<T> outcome) {
        try {
            return outcome.completeAsync(wait, work -> newThread(work).start()).get();
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            if (outcome.cancel(false)) {
                throw new KlammException("the wait was interrupted", error);
            }
            return completed(outcome); // it may have a crash, which must not get lost
        } catch (ExecutionException error) {
            return completed(outcome);
        }
    }

    private static <T> T completed(CompletableFuture<T> outcome) {
        try {
            return outcome.join();
        } catch (CompletionException error) {
            if (error.getCause() instanceof RuntimeException cause) {
                cause.fillInStackTrace(); // to show the test's line
                throw cause;
            }
            throw error;
        }
    }

    /** Throws the first crash that has not been thrown yet. */
    void throwIfCrashed() {
        List<Application> all;
        synchronized (this) {
            all = List.copyOf(applications);
        }
        all.forEach(Application::throwIfCrashed);
    }

    /** Returns the last lines of the running commands, which may explain a timeout. */
    private String lastOutputs() {
        List<Application> all;
        synchronized (this) {
            all = List.copyOf(applications);
        }
        return all.stream().map(Application::lastOutput).collect(Collectors.joining());
    }

    /** Refuses new applications, and returns the current ones, latest first. */
    synchronized List<Application> close() {
        isClosed = true;
        List<Application> all = new ArrayList<>(applications);
        Collections.reverse(all);
        return all;
    }
}
