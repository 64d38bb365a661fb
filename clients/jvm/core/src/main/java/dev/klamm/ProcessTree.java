package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.lang.ProcessBuilder.Redirect;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * A program in its own process group, together with the processes that it starts.
 *
 * <p>Java can neither create nor signal a process group. So setsid, or on macOS perl, starts the program, and a shell
 * sends the signals. That shell kills the group when its input closes, which also happens if the JVM is killed.
 * Without these tools, as on Windows, the signals go to the program and its current descendants.
 */
final class ProcessTree {
    private static final String WATCHDOG = "trap '' PIPE; while read -r name; do kill -s $name -- -$0; echo $?; done; "
            + "kill -s KILL -- -$0";

    private final Process root;
    /** The process whose output is read. Java closes a pipe when its process exits, so cat stands in between. */
    private final Process printer;
    private final Process watchdog;
    private List<ProcessHandle> descendants = List.of();
    private boolean isOver;

    ProcessTree(Command command) throws IOException {
        ProcessBuilder builder = new ProcessBuilder(command.words).redirectErrorStream(true)
                .directory(command.directory == null ? null : command.directory.toFile());
        builder.environment().putIfAbsent("PYTHONUNBUFFERED", "1");
        builder.environment().putAll(command.variables);
        Optional<List<String>> detach = tool("setsid").map(List::of)
                .or(() -> tool("perl").map(perl -> List.of(perl, "-e", "setpgrp; exec { $ARGV[0] } @ARGV; die $!")));
        Optional<String> cat = tool("cat");
        if (Executable.IS_WINDOWS || detach.isEmpty() || cat.isEmpty()) {
            root = builder.start();
            printer = root;
            watchdog = null;
        } else {
            checkProgram(builder);
            builder.command(joined(detach.get(), command.words));
            List<Process> both = ProcessBuilder.startPipeline(List.of(builder, new ProcessBuilder(cat.get())));
            root = both.get(0);
            printer = both.get(1);
            try {
                watchdog = new ProcessBuilder(joined(detach.get(), List.of("/bin/sh", "-c", WATCHDOG, "" + pid())))
                        .redirectError(Redirect.DISCARD).start();
            } catch (IOException error) {
                both.forEach(Process::destroyForcibly);
                throw error;
            }
        }
        root.getOutputStream().close();
    }

    private static Optional<String> tool(String name) {
        return find(name, "/usr/bin:/bin:" + System.getenv().getOrDefault("PATH", "")).map(File::getAbsolutePath);
    }

    private static Optional<File> find(String name, String path) {
        return Stream.of(path.split(":")).filter(folder -> !folder.isEmpty()).map(folder -> new File(folder, name))
                .filter(ProcessTree::isProgram).findFirst();
    }

    private static boolean isProgram(File file) {
        return file.isFile() && file.canExecute();
    }

    /** Fails at once for a missing program, which setsid would only report with its exit status. */
    private static void checkProgram(ProcessBuilder builder) throws IOException {
        String program = builder.command().get(0);
        if (!program.contains("/")) {
            find(program, builder.environment().getOrDefault("PATH", "/usr/bin:/bin"))
                    .orElseThrow(() -> new IOException("there is no such program on PATH"));
        } else if (!isProgram(new File(program.startsWith("/") ? null : builder.directory(), program))) {
            throw new IOException("there is no such executable file");
        }
    }

    private static List<String> joined(List<String> first, List<String> second) {
        List<String> all = new ArrayList<>(first);
        all.addAll(second);
        return all;
    }

    long pid() {
        return root.pid();
    }

    /** Returns the standard output and standard error. */
    InputStream output() {
        return printer.getInputStream();
    }

    /** Waits until the program itself has exited, and returns its exit status. */
    int waitFor() {
        return Child.awaitExit(root);
    }

    synchronized void terminate() {
        if (!signalGroup("TERM")) {
            known().forEach(ProcessHandle::destroy);
        }
    }

    synchronized void kill() {
        if (!signalGroup("KILL")) {
            known().forEach(ProcessHandle::destroyForcibly);
        }
    }

    synchronized boolean hasProcesses() {
        return signalGroup("0") || descendants.stream().anyMatch(ProcessHandle::isAlive);
    }

    /** Kills the processes that are left after the program has exited. */
    synchronized void killRest() {
        kill();
        isOver = true; // afterwards, another process may get the id
        if (watchdog != null) {
            Child.awaitExit(watchdog.destroyForcibly());
        }
    }

    void closeOutput() {
        printer.toHandle().destroyForcibly();
        Child.awaitExit(printer);
    }

    /** Returns the program and its descendants, including earlier ones that may have lost their parent since. */
    private Stream<ProcessHandle> known() {
        if (root.isAlive()) {
            descendants = Stream.concat(descendants.stream(), root.descendants()).distinct().toList();
        }
        return Stream.concat(Stream.of(root.toHandle()), descendants.stream());
    }

    /** Returns whether the group has got the signal. Just after the start, the group may not exist yet. */
    private boolean signalGroup(String name) {
        if (watchdog == null || isOver) {
            return false;
        }
        try {
            watchdog.getOutputStream().write((name + "\n").getBytes(UTF_8));
            watchdog.getOutputStream().flush();
            return "0".equals(watchdog.inputReader(UTF_8).readLine());
        } catch (IOException ended) {
            return false;
        }
    }
}
