package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeoutException;

/** A cluster's own `klamm embed`. It reads its options, prints its addresses, and ends when its input closes. */
final class Child implements Host {
    private final Map<String, Object> ready;
    private final Process process;
    private final Duration patience;

    Child(List<String> klamm, Options options) {
        patience = patience(options);
        process = spawn(klamm, variables(options), "embed");
        try {
            ready = awaitReady(klamm.get(0), options);
        } catch (RuntimeException error) {
            kill(process);
            throw error;
        }
    }

    /** Returns how long to wait for a stop, including the kill after a clean stop has reached its limit. */
    static Duration patience(Options options) {
        return options.stopTimeout.plusSeconds(5);
    }

    static Map<String, String> variables(Options options) {
        return Map.of("KLAMM_STOP_TIMEOUT_MS", String.valueOf(options.stopTimeout.toMillis()));
    }

    static Process spawn(List<String> klamm, Map<String, String> variables, String... arguments) {
        List<String> command = new ArrayList<>(klamm);
        command.addAll(List.of(arguments));
        try {
            ProcessBuilder builder = new ProcessBuilder(command);
            builder.environment().putAll(variables);
            return builder.start();
        } catch (IOException error) {
            throw new KlammException("cannot run klamm: " + error.getMessage(), error);
        }
    }

    @Override
    public Map<String, Object> ready() {
        return ready;
    }

    private Map<String, Object> awaitReady(String program, Options options) {
        Future<String> lastError = inBackground(() -> passOnErrors(process));
        Future<String> firstLine = inBackground(() -> exchange(Json.write(options.fields)));
        try {
            String line = firstLine.get(options.startTimeout.toMillis(), MILLISECONDS);
            if (line == null || !line.startsWith("{")) {
                throw notKlamm(program, line != null ? line : lastError.get(patience.toSeconds(), SECONDS));
            }
            Map<String, Object> result = Json.object(Json.parse(line));
            Executable.checkVersion(program, result); // first, because it explains errors such as an unknown option
            if (result.containsKey("error")) {
                throw new KlammException(Json.string(result, "error"));
            }
            return result;
        } catch (TimeoutException | InterruptedException error) {
            throw notStarted(error, options.startTimeout);
        } catch (ExecutionException error) {
            throw new KlammException("cannot read the output of klamm", error.getCause());
        }
    }

    /** Returns the exception for a program that has not answered as `klamm embed` does. */
    static KlammException notKlamm(String program, String printed) {
        return new KlammException(program + " did not start a cluster; it must be klamm " + Executable.version()
                + (printed.isEmpty() ? "" : ". It printed: " + printed));
    }

    /** Returns the exception for a startup that has timed out or was interrupted, and restores the interrupt flag. */
    static KlammException notStarted(Exception error, Duration timeout) {
        if (error instanceof InterruptedException) {
            Thread.currentThread().interrupt();
            return new KlammException("the start of klamm was interrupted", error);
        }
        return new KlammException("klamm did not start within " + timeout.toMillis() / 1000.0 + " s");
    }

    private String exchange(String line) throws IOException {
        try {
            process.getOutputStream().write((line + "\n").getBytes(UTF_8));
            process.getOutputStream().flush();
        } catch (IOException ended) {
            return null;
        }
        return process.inputReader(UTF_8).readLine();
    }

    /** Copies to System.err, which test runners capture. Returns the last line. */
    static String passOnErrors(Process process) throws IOException {
        String last = "";
        for (String line; (line = process.errorReader(UTF_8).readLine()) != null; last = line) {
            System.err.println("klamm: " + line);
        }
        return last;
    }

    static <T> Future<T> inBackground(Callable<T> work) {
        FutureTask<T> task = new FutureTask<>(work);
        Thread thread = new Thread(task, "klamm-output");
        thread.setDaemon(true);
        thread.start();
        return task;
    }

    @Override
    public void stop() {
        try {
            process.getOutputStream().close();
            if (!process.waitFor(patience.toSeconds(), SECONDS)) {
                kill(process);
            }
        } catch (IOException error) {
            kill(process);
        } catch (InterruptedException error) {
            kill(process);
            Thread.currentThread().interrupt();
        }
    }

    static void kill(Process process) {
        process.descendants().forEach(ProcessHandle::destroyForcibly); // the program can be a launcher
        awaitExit(process.destroyForcibly());
    }

    /**
     * Returns a process's exit status, and keeps the interrupt flag. It avoids {@link Process#onExit}, which needs a
     * thread of the common pool: tests can occupy all of those.
     */
    static int awaitExit(Process process) {
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    return process.waitFor();
                } catch (InterruptedException error) {
                    wasInterrupted = true;
                }
            }
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }
}
