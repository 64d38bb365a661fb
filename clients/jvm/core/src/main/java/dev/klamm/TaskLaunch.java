package dev.klamm;

import java.io.InterruptedIOException;
import java.net.SocketTimeoutException;
import java.nio.channels.ClosedByInterruptException;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;

/** Runs a task in this JVM. It is stopped by its stop callback, or without one by interrupting its thread. */
final class TaskLaunch extends Launch {
    private static final int CAUSES_MAX = 20;

    private final Application.Task task;
    private final Runnable stop;
    private volatile boolean hasReturned;

    TaskLaunch(Application.Task task, Runnable stop) {
        this.task = task;
        this.stop = stop;
    }

    @Override
    Throwable run() {
        try {
            task.run();
            hasReturned = true;
            return null;
        } catch (Throwable error) {
            return isStopping && isOnlyInterruption(error) ? null : error;
        } finally {
            isEnding = true;
        }
    }

    /**
     * Returns whether an interruption has caused an error, and nothing else has failed. If a resource cannot be closed
     * after the interruption, try-with-resources adds that failure as a suppressed exception.
     */
    static boolean isOnlyInterruption(Throwable error) {
        return isCausedByInterruption(error) && causes(error).flatMap(cause -> Stream.of(cause.getSuppressed()))
                .allMatch(TaskLaunch::isCausedByInterruption);
    }

    private static boolean isCausedByInterruption(Throwable error) {
        return causes(error).anyMatch(cause -> cause instanceof InterruptedException
                || cause instanceof InterruptedIOException && !(cause instanceof SocketTimeoutException)
                || cause instanceof ClosedByInterruptException
                || cause.getClass().getName().endsWith("kafka.common.errors.WakeupException"));
    }

    private static Stream<Throwable> causes(Throwable error) {
        return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(CAUSES_MAX);
    }

    /** A task such as {@code KafkaStreams::start} returns at once, and leaves threads that only its callback stops. */
    @Override
    boolean needsStop() {
        return super.needsStop() || hasReturned && stop != null;
    }

    /** Returns the Kafka Streams application that the task has started, if it has. */
    Optional<StreamsState> streams() {
        return stop == null ? Optional.empty() : StreamsState.stoppedBy(stop);
    }

    /** Returns whether a task that has returned goes on in other threads. Only its own thread can call this. */
    boolean hasLeftThreads() {
        return stop != null && Thread.currentThread().getThreadGroup().activeCount() > 1;
    }

    @Override
    void interrupt(Thread thread) {
        if (stop == null) {
            thread.interrupt();
        } else {
            stop.run();
        }
    }

    @Override
    String hint() {
        return stop == null
                ? "it has ignored the interruption; pass run a callback that makes it return"
                : "its stop callback has not made it return";
    }
}
