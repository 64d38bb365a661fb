package dev.klamm;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Supplier;

/**
 * The application under test, as {@link Klamm#run} has started it. It is stopped at the end of its try-with-resources
 * block, or else with its test or cluster.
 *
 * <p>Its crash is thrown once as an {@link ApplicationException}: by the current or next wait, or else when the
 * application is stopped.
 */
public final class Application implements AutoCloseable {
    /** An application that runs on a thread of the test's JVM. */
    @FunctionalInterface
    public interface Task {
        void run() throws Exception;
    }

    private static final Duration TIMEOUT = Duration.ofSeconds(10);
    /** How long an application that may be crashing gets to end by itself, so that its own error fails the test. */
    private static final long CLEANUP_MS = 2000;
    /** How long a consumer gets from its last commit to its departure. SIGTERM can erase a command's error. */
    private static final Duration COMMAND_CLOSING = Duration.ofMillis(250);
    private static final Duration TASK_CLOSING = Duration.ofMillis(30);
    private static final Duration STREAMS_POLL = Duration.ofMillis(20);

    private final Supervisor supervisor;
    private volatile String name;
    private final Supplier<Launch> newLaunch;
    private volatile Launch launch;
    private Thread thread;

    Application(Supervisor supervisor, String name, Supplier<Launch> newLaunch) {
        this.supervisor = supervisor;
        this.name = "the application " + name;
        this.newLaunch = newLaunch;
    }

    public boolean isRunning() {
        return launch != null && !launch.ended.isDone();
    }

    /**
     * Returns a command's standard output and standard error since its latest start, or at least the last 4 MB.
     * It warns if the beginning is missing.
     */
    public String output() {
        CommandLaunch command = command("output");
        String output = command.output();
        if (command.isCut.getAndSet(false)) {
            Controls.warn("the output of " + name + " lacks its beginning, because klamm keeps only the last 4 MB: "
                    + "to search all of it, let the command write to a file");
        }
        return output;
    }

    /** Returns the process id of a command's latest start. */
    public long pid() {
        return command("pid").processes.pid();
    }

    /** Stops the application within 10 s. */
    public void stop() {
        stop(TIMEOUT);
    }

    /**
     * Stops the application, and waits until it has ended. A command and its children get SIGTERM, and are killed after
     * the timeout. A task is interrupted, unless it has a stop callback.
     *
     * @throws ApplicationException if the application has crashed, fails during its shutdown, or does not end in time
     */
    public void stop(Duration timeout) {
        lookForCrash(Math.min(CLEANUP_MS, timeout.toMillis()));
        boolean needsStop = launch != null && launch.needsStop();
        Launch stopped = requestStop();
        if (stopped != null && !endsWithin(stopped, timeout)) {
            if (stopped instanceof CommandLaunch) {
                kill();
            }
            throw new ApplicationException(name + " did not stop within " + seconds(timeout) + ": " + stopped.hint());
        }
        if (needsStop) {
            supervisor.stopped();
        }
        if (stopped != null && stopped.endedName != null) {
            supervisor.dismiss(stopped.endedName);
            stopped.endedName = null;
        }
        throwIfCrashed();
    }

    /** Sends SIGKILL to a command and its children, and waits until they have ended. A task cannot be killed. */
    public void kill() {
        CommandLaunch command = command("kill");
        if (!command.ended.isDone()) {
            command.kill();
            command.ended.join();
            supervisor.note("the test has killed " + name);
        }
    }

    /** Stops the application within 10 s if it is running, and starts it again. */
    public void restart() {
        restart(TIMEOUT);
    }

    /** Stops the application like {@link #stop(Duration)} if it is running, and starts it again. */
    public synchronized void restart(Duration timeout) {
        stop(timeout);
        supervisor.starting(this);
        // The cluster recognizes more secrets than Command does.
        name = supervisor.redact(name, name);
        supervisor.note(name + " starts");
        Launch started = newLaunch.get();
        launch = started;
        thread = new Thread(new WatchedThreads(name), () -> follow(started), "klamm-application");
        thread.setDaemon(true);
        thread.start();
    }

    /** Waits up to 10 s until the application ends by itself. */
    public void waitFor() {
        waitFor(TIMEOUT);
    }

    /**
     * Waits until the application ends by itself.
     *
     * @throws ApplicationException if the application has crashed, or is still running after the timeout
     */
    public void waitFor(Duration timeout) {
        if (!endsWithin(launch, timeout)) {
            throw new ApplicationException(name + " is still running after " + seconds(timeout));
        }
        throwIfCrashed();
    }

    /** Throws the application's crash, unless there is none or it has been thrown already. */
    public void throwIfCrashed() {
        Launch latest = launch;
        if (latest != null && latest.isEnding && !latest.isStopping) {
            latest.ended.join();
        }
        supervisor.throwCrash(this);
    }

    /** Stops the application like {@link #stop()}. If that fails, the cluster does not try again. */
    @Override
    public void close() {
        supervisor.forget(this);
        boolean wasInterrupted = Thread.interrupted(); // as after a test's timeout
        try {
            stop();
        } catch (RuntimeException | AssertionError error) {
            Controls.warnOfFailedClose(error.getMessage());
            throw error;
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    @Override
    public String toString() {
        return name;
    }

    /** Returns a paragraph with a running command's last lines, or "". */
    String lastOutput() {
        String lines = isRunning() && launch instanceof CommandLaunch command ? command.lastLines() : "";
        return lines.isEmpty() ? "" : "\nThe last output of " + name + ":\n" + lines;
    }

    /** Lets a crash that is under way finish, because the request to stop could erase its error. */
    private void lookForCrash(long limitMs) {
        Launch latest = launch;
        if (latest == null || latest.isStopping || latest.ended.isDone()) {
            return;
        }
        Duration closing = latest instanceof CommandLaunch ? COMMAND_CLOSING : TASK_CLOSING;
        List<String> groups = supervisor.groupsLeftUnasked(latest.startedMs, closing);
        if (!groups.isEmpty()) {
            latest.leftGroup = groups.get(0);
            latest.ended.copy().completeOnTimeout(null, limitMs, MILLISECONDS).join();
        }
    }

    /** Warns if a thread dies of an exception. The threads that a task starts inherit its group. */
    private static final class WatchedThreads extends ThreadGroup {
        WatchedThreads(String applicationName) {
            super(applicationName);
        }

        @Override
        public void uncaughtException(Thread dead, Throwable error) {
            if (!TaskLaunch.isOnlyInterruption(error)) {
                Controls.warn(getName() + " may have failed: its thread " + dead.getName() + " has died of "
                        + error.getClass().getName());
            }
            super.uncaughtException(dead, error);
        }
    }

    /** Asks the application to stop, once. Returns its launch, or null if it has never started. */
    private synchronized Launch requestStop() {
        if (launch != null && !launch.isStopping && launch.needsStop()) {
            launch.isStopping = true;
            launch.watched.join(); // the stop could change the state that shows a crash
            if (!launch.isEnding && launch instanceof TaskLaunch task) { // it may block while Streams has crashed
                task.streams().ifPresent(streams -> followStreams(task, streams));
            }
            supervisor.note("the test stops " + name);
            launch.interrupt(thread);
        }
        return launch;
    }

    private void follow(Launch followed) {
        try {
            Throwable error = followed.run();
            if (followed.doubt != null) {
                Controls.warn(name + " may have failed: " + followed.doubt);
            }
            if (error != null) {
                boolean isExit = followed instanceof CommandLaunch;
                String message = name + " has crashed: " + (isExit ? error.getMessage() : error);
                String subject = "T" + name.substring(1) + " has crashed: ";
                if (followed instanceof CommandLaunch command) {
                    supervisor.noteCrash(subject + command.exitSummary, command.outputEnd());
                } else {
                    supervisor.noteCrash(subject + error.toString().split("\n", 2)[0], "");
                }
                supervisor.crashed(this, new ApplicationException(message, isExit ? null : error), followed.isStopping);
            } else if (!followed.isStopping) {
                followReturn(followed);
            }
        } finally {
            followed.ended.complete(null);
        }
    }

    /** Notes the end of an application, unless its task has only started it, as {@code streams::start} does. */
    private void followReturn(Launch followed) {
        Optional<StreamsState> streams = followed instanceof TaskLaunch task ? task.streams() : Optional.empty();
        if (streams.isPresent()) {
            followed.watched = CompletableFuture.runAsync(() -> followStreams(followed, streams.get()),
                    work -> Supervisor.newThread(work).start());
        } else if (followed instanceof TaskLaunch task && task.hasLeftThreads()) {
            supervisor.note(name + " has returned, and goes on in other threads");
        } else {
            noteEnd(followed);
        }
    }

    private void noteEnd(Launch followed) {
        supervisor.noteEnd(name + " has ended without an error");
        followed.endedName = name;
    }

    /** Reads the state until the stop, and once after it has begun. It only warns, as a test may expect a crash. */
    private void followStreams(Launch followed, StreamsState streams) {
        for (boolean isLast = false; !isLast; LockSupport.parkNanos(isLast ? 0 : STREAMS_POLL.toNanos())) {
            isLast = followed.isStopping;
            String state = streams.read();
            if (state.endsWith("ERROR")) {
                Controls.warn(name + " may have failed: Kafka Streams has shut down in the state ERROR; its log has "
                        + "the exception");
                // The cluster takes the whole text as the name, unless it has the usual ending.
                followed.endedName = name + " has ended in Kafka Streams' state ERROR";
                supervisor.noteEnd(followed.endedName);
                return;
            } else if (state.equals("NOT_RUNNING")) {
                noteEnd(followed);
                return;
            }
        }
    }

    private boolean endsWithin(Launch awaited, Duration timeout) {
        try {
            awaited.ended.get(timeout.toMillis(), MILLISECONDS);
            return true;
        } catch (TimeoutException | ExecutionException error) {
            return false;
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new ApplicationException("the wait for " + name + " was interrupted", error);
        }
    }

    private CommandLaunch command(String feature) {
        if (launch instanceof CommandLaunch command) {
            return command;
        }
        throw new UnsupportedOperationException(feature + " needs a command, but " + name + " is a task in this JVM");
    }

    private static String seconds(Duration duration) {
        return duration.toMillis() / 1000.0 + " s";
    }
}
