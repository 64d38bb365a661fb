package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeoutException;

/** The process of `klamm embed`. It reads its options, prints its addresses, and ends when its input closes. */
final class Child {
    private static final int STOP_SECONDS = 10;

    final Map<String, Object> ready;
    private final Process process;

    Child(List<String> klamm, Options options) {
        List<String> command = new ArrayList<>(klamm);
        command.add("embed");
        try {
            process = new ProcessBuilder(command).start();
        } catch (IOException error) {
            throw new KlammException("cannot run klamm: " + error.getMessage(), error);
        }
        try {
            ready = awaitReady(klamm.get(0), options);
        } catch (RuntimeException error) {
            kill();
            throw error;
        }
    }

    private Map<String, Object> awaitReady(String program, Options options) {
        Future<String> lastError = inBackground(this::passOnErrors);
        Future<String> firstLine = inBackground(() -> exchange(Json.write(options.fields)));
        try {
            String line = firstLine.get(options.startTimeout.toMillis(), MILLISECONDS);
            if (line == null || !line.startsWith("{")) {
                String cause = line != null ? line : lastError.get(STOP_SECONDS, SECONDS);
                throw new KlammException(program + " did not start a cluster; it must be klamm " + Executable.version()
                        + " or later" + (cause.isEmpty() ? "" : ". It printed: " + cause));
            }
            Map<String, Object> result = Json.object(Json.parse(line));
            if (result.containsKey("error")) {
                throw new KlammException(Json.string(result, "error"));
            }
            return result;
        } catch (TimeoutException error) {
            throw new KlammException("klamm did not start within " + options.startTimeout.toMillis() / 1000.0 + " s");
        } catch (ExecutionException error) {
            throw new KlammException("cannot read the output of klamm", error.getCause());
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new KlammException("the start of klamm was interrupted", error);
        }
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
    private String passOnErrors() throws IOException {
        String last = "";
        for (String line; (line = process.errorReader(UTF_8).readLine()) != null; last = line) {
            System.err.println("klamm: " + line);
        }
        return last;
    }

    private static Future<String> inBackground(Callable<String> work) {
        FutureTask<String> task = new FutureTask<>(work);
        Thread thread = new Thread(task, "klamm-output");
        thread.setDaemon(true);
        thread.start();
        return task;
    }

    void stop() {
        try {
            process.getOutputStream().close();
            if (!process.waitFor(STOP_SECONDS, SECONDS)) {
                kill();
            }
        } catch (IOException error) {
            kill();
        } catch (InterruptedException error) {
            kill();
            Thread.currentThread().interrupt();
        }
    }

    private void kill() {
        process.descendants().forEach(ProcessHandle::destroyForcibly); // the program can be a launcher
        process.destroyForcibly().onExit().join();
    }
}
