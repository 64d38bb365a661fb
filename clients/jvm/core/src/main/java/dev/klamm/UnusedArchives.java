package dev.klamm;

import java.io.IOException;
import java.nio.file.DirectoryStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;

/**
 * Removes unpacked archives that have not been used for a week, unless their Python is still running. A read-only
 * cache cannot record a use, so such uses do not count. {@link Archive} describes the cache's layout.
 */
final class UnusedArchives {
    private static final Duration UNUSED = Duration.ofDays(7);
    private static final String PYTHON = "[^/]+/python/(bin/python3|python\\.exe)";

    private UnusedArchives() {
    }

    /** Removes the unused archives next to {@code current}, which has just been marked as used. */
    static void remove(Path current) throws IOException {
        Instant before = lastUse(current).minus(UNUSED);
        Path archives = current.getParent().toRealPath();
        try (DirectoryStream<Path> lists = Files.newDirectoryStream(archives, "[0-9a-f]".repeat(16) + ".files")) {
            for (Path list : lists) {
                try {
                    removeIfUnused(archives.resolve(list.getFileName().toString().replace(".files", "")), before);
                } catch (IOException notRemovable) {
                    continue;
                }
            }
        }
    }

    private static Instant lastUse(Path root) throws IOException {
        return Files.getLastModifiedTime(Archive.listOf(root)).toInstant();
    }

    /** Removes only the listed files and their empty directories. The list goes last, so that others can resume. */
    private static void removeIfUnused(Path root, Instant before) throws IOException {
        if (!lastUse(root).isBefore(before)) {
            return;
        }
        byte[] list = Files.readAllBytes(Archive.listOf(root));
        if (!root.endsWith(Archive.digestOf(list))) {
            return;
        }
        List<String> names = new ArrayList<>(Archive.sizesIn(list).keySet());
        List<String> pythons = names.stream().filter(name -> name.matches(PYTHON)).toList();
        if (pythons.stream().anyMatch(name -> isRunning(root.resolve(name)))) {
            return;
        }
        names.addAll(0, pythons); // a process that has unpacked this archive earlier checks only that file
        for (String name : names) {
            if (!lastUse(root).isBefore(before)) {
                return;
            }
            Path file = root.resolve(name).normalize();
            Path parent = file.getParent();
            if (parent.startsWith(root) && Files.exists(parent) && parent.toRealPath().equals(parent)) {
                Files.deleteIfExists(file);
                while (parent.startsWith(root) && parent.toFile().delete()) {
                    parent = parent.getParent();
                }
            }
        }
        Files.delete(Archive.listOf(root));
    }

    /** Linux and Windows refuse to open a running program for writing, even if it runs in another container. */
    private static boolean isRunning(Path program) {
        if (System.getProperty("os.name").startsWith("Mac")) {
            String digest = program.getName(program.getNameCount() - 5).toString();
            return ProcessHandle.allProcesses().anyMatch(each -> each.info().command().orElse("").contains(digest));
        }
        try {
            Files.newByteChannel(program, StandardOpenOption.WRITE).close();
            return false;
        } catch (IOException error) {
            return Files.exists(program);
        }
    }
}
