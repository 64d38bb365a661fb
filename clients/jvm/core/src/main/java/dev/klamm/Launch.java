package dev.klamm;

import java.util.concurrent.CompletableFuture;

/** One run of an application. */
abstract class Launch {
    /** Completes when the run is over, and the timeline and the waits know how it has ended. */
    final CompletableFuture<Void> ended = new CompletableFuture<>();
    /** Completes when klamm no longer watches what a task has left running, soon after {@link #isStopping} is set. */
    volatile CompletableFuture<Void> watched = CompletableFuture.completedFuture(null);
    final long startedMs = System.currentTimeMillis();
    /** A group that some consumer had left unasked before the stop, or null. */
    volatile String leftGroup;
    /** The name under which timeouts mention that it has ended by itself, or null. */
    volatile String endedName;
    /** Why the application may have failed, or null. It is set by {@link #run}. */
    String doubt;
    volatile boolean isStopping;
    /** Whether the task has returned or the command has exited. Recording how it has ended takes a little longer. */
    volatile boolean isEnding;

    /** Blocks until the application has ended. Returns the reason for its crash, or null. */
    abstract Throwable run();

    /** Returns whether anything is left that {@link #interrupt} could stop. */
    boolean needsStop() {
        return !ended.isDone();
    }

    /** Asks the application to stop. The thread is the one that calls {@link #run}. */
    abstract void interrupt(Thread thread);

    /** Says what is wrong if the application ignores the request to stop. */
    abstract String hint();
}
