package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.IOException;
import java.io.InputStreamReader;
import java.io.Reader;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;

/** Runs a command, and copies its output to System.out. */
final class CommandLaunch extends Launch {
    private static final int OUTPUT_MAX = 4 << 20;
    /** How many characters are copied to System.out. A command in a failure loop prints without end. */
    private static final int COPIED_MAX = 100_000;
    private static final int SHOWN_LINES = 20;
    private static final int POLL_MS = 10;
    /** How long to wait for the last output. A process that has left the group may keep the pipe open. */
    private static final int OUTPUT_MS = 1000;

    final ProcessTree processes;
    /** Whether output was dropped since the last warning of that. */
    final AtomicBoolean isCut = new AtomicBoolean();
    /** How a failed command has exited, without its output. It is set by {@link #run}. */
    String exitSummary;
    private final Supervisor supervisor;
    private final Integer stopStatus;
    private final StringBuffer output = new StringBuffer();
    private final CompletableFuture<Boolean> copied = new CompletableFuture<>();
    /** The number of characters printed since {@link #interrupt}. */
    private final AtomicLong sinceStop = new AtomicLong();
    private volatile boolean isKilled;

    CommandLaunch(Command command, Supervisor supervisor) {
        this.supervisor = supervisor;
        stopStatus = command.stopStatus;
        if (stopStatus != null && Executable.IS_WINDOWS) {
            Controls.warn("stopStatus is not checked on Windows, where stop kills the command");
        }
        try {
            processes = new ProcessTree(command);
        } catch (IOException error) {
            throw new ApplicationException("cannot run " + command.words.get(0) + ": " + error.getMessage(), error);
        }
        Supervisor.newThread(this::copyOutput).start();
    }

    String output() {
        return output.toString();
    }

    String lastLines() {
        String end = supervisor.redact(outputEnd(), "(omitted: the cluster could not hide its secrets)");
        List<String> lines = end.lines().toList();
        return String.join("\n", lines.subList(Math.max(lines.size() - SHOWN_LINES, 0), lines.size()));
    }

    String outputEnd() {
        String all = output();
        return all.substring(Math.max(all.length() - COPIED_MAX, 0)).strip();
    }

    private void copyOutput() {
        char[] chunk = new char[8192];
        try (Reader reader = new InputStreamReader(processes.output(), UTF_8)) {
            for (int size, room = COPIED_MAX; (size = reader.read(chunk)) >= 0;) {
                sinceStop.addAndGet(size);
                if (output.append(chunk, 0, size).length() > 2 * OUTPUT_MAX) {
                    isCut.set(true);
                    output.delete(0, OUTPUT_MAX);
                }
                if (room > 0) {
                    room -= size;
                    String ending = room > 0 ? "" : "\n[klamm omits the command's further output]\n";
                    System.out.print(new String(chunk, 0, size) + ending);
                }
            }
        } catch (IOException error) {
            output.append("\nklamm cannot read the output: " + error.getMessage());
        } finally {
            copied.complete(true);
        }
    }

    @Override
    Throwable run() {
        int status = processes.waitFor();
        isEnding = true;
        boolean wasStopping = isStopping;
        boolean wasKilled = isKilled || wasStopping && Executable.IS_WINDOWS; // Windows has no SIGTERM
        // A wrapper script may exit before the application has shut down. The output ends when both have.
        while (wasStopping && !isKilled && !copied.isDone() && processes.hasProcesses()) {
            awaitOutput(POLL_MS);
        }
        processes.killRest();
        awaitOutput(OUTPUT_MS);
        processes.closeOutput();
        String all = output();
        int stoppedAt = (int) Math.max(all.length() - sinceStop.get(), 0);
        boolean isFailed = status != 0 && !wasKilled && !wasStopping;
        String reason = "";
        if (!isFailed) {
            Map<String, Object> verdict = supervisor.judgeShutdown(wasStopping && !wasKilled ? status : null,
                    stopStatus, all.substring(0, stoppedAt), all.substring(stoppedAt), leftGroup);
            isFailed = (Boolean) verdict.get("has_failed");
            reason = Json.string(verdict, "reason");
        }
        if (!isFailed && reason.isEmpty()) {
            return null;
        }
        String lines = lastLines();
        String expectation = stopStatus == null ? "" : " (its stopStatus is " + stopStatus + ")";
        exitSummary = "the command has exited with status " + status
                + (wasStopping ? " after SIGTERM" + expectation : "")
                + (lines.isEmpty() ? ", and has printed nothing" : "");
        String text = lines.isEmpty() ? exitSummary : exitSummary + ". Its last output:\n" + lines;
        if (isFailed) {
            return new ApplicationException(text);
        }
        doubt = reason + "\n" + text;
        return null;
    }

    private void awaitOutput(int limitMs) {
        copied.copy().completeOnTimeout(false, limitMs, MILLISECONDS).join();
    }

    @Override
    void interrupt(Thread thread) {
        sinceStop.set(0);
        processes.terminate();
    }

    void kill() {
        isStopping = true;
        isKilled = true;
        processes.kill();
    }

    @Override
    String hint() {
        return "it has not exited after SIGTERM, and was killed";
    }
}
