package dev.klamm;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.FileTime;
import java.nio.file.attribute.PosixFilePermissions;
import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.stream.Stream;
import java.util.zip.ZipEntry;
import java.util.zip.ZipOutputStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;

@DisabledOnOs(OS.WINDOWS)
class ArchiveTest {
    private static final Map<String, String> FILES =
            Map.of("k/klamm", "launcher", "k/python/bin/python3", "python", "k/a name.txt", "text", "k/empty", "");

    @TempDir
    Path folder;
    private final Map<Path, Integer> ages = new HashMap<>();

    private Archive archive(Map<String, String> files) throws IOException {
        StringBuilder list = new StringBuilder();
        try (var zip = new ZipOutputStream(Files.newOutputStream(folder.resolve("zip")))) {
            for (String name : new TreeSet<>(files.keySet())) {
                zip.putNextEntry(new ZipEntry(name));
                zip.write(files.get(name).getBytes());
                list.append(files.get(name).length()).append(" 00000000 ").append(name).append('\n');
            }
        }
        Files.writeString(folder.resolve("list"), list);
        return new Archive(folder.resolve("zip").toUri().toURL(), folder.resolve("list").toUri().toURL());
    }

    private Path unpack(Archive archive, Path cache) {
        return archive.unpack(cache.toString(), folder.toString());
    }

    /** Unpacks an archive that differs from others in {@code name}, and that was last used some days ago. */
    private Path used(String name, int daysAgo) throws IOException {
        Path root = unpack(archive(Map.of("k/python/bin/python3", "python", "k/lib/" + name, "text")), folder);
        ages.put(root, daysAgo);
        return root;
    }

    private void letTimePass() throws IOException {
        for (var age : ages.entrySet()) {
            Instant then = Instant.now().minus(Duration.ofDays(age.getValue()));
            Files.setLastModifiedTime(Archive.listOf(age.getKey()), FileTime.from(then));
        }
    }

    private static void assertComplete(Path root) throws IOException {
        for (var file : FILES.entrySet()) {
            assertEquals(file.getValue(), Files.readString(root.resolve(file.getKey())));
        }
        assertTrue(Files.isExecutable(root.resolve("k/klamm")));
        assertTrue(Files.isExecutable(root.resolve("k/python/bin/python3")));
        try (Stream<Path> all = Files.walk(root)) {
            assertEquals(FILES.size(), all.filter(Files::isRegularFile).count());
        }
    }

    @Test
    void theListNamesTheFolder() throws IOException {
        assertEquals(folder.resolve("archives/135a25d99fb0327c"), unpack(archive(Map.of("k/a", "b")), folder));
    }

    @Test
    void tenUnpackAtOnce() throws Exception {
        Archive archive = archive(FILES);
        Callable<Path> unpack = () -> unpack(archive, folder.resolve("cache"));
        var threads = Executors.newFixedThreadPool(10);
        for (var root : threads.invokeAll(Collections.nCopies(10, unpack))) {
            assertTrue(root.get().startsWith(folder.resolve("cache")));
            assertComplete(root.get());
        }
        threads.shutdown();
    }

    @Test
    void aDamagedCacheIsRepaired() throws IOException {
        Path root = unpack(archive(FILES), folder);
        Files.delete(root.resolve("k/empty"));
        Files.writeString(root.resolve("k/a name.txt"), "te");
        root.resolve("k/klamm").toFile().setExecutable(false, false);
        assertComplete(unpack(archive(FILES), folder));
    }

    @Test
    void aCompleteCacheNeedsNoZip() throws IOException {
        Archive archive = archive(FILES);
        Path root = unpack(archive, folder);
        Files.delete(folder.resolve("zip"));
        assertEquals(root, unpack(archive, folder));
    }

    @Test
    void withoutACacheOnlyAPrivateDirectoryIsUsed() throws IOException {
        Archive archive = archive(FILES);
        Path cache = Files.createFile(folder.resolve("no directory"));
        Path own = folder.resolve("klamm-" + System.getProperty("user.name"));
        assertComplete(unpack(archive, cache));
        assertTrue(unpack(archive, cache).startsWith(own));

        Files.setPosixFilePermissions(own, PosixFilePermissions.fromString("rwxrwxrwx"));
        String message = assertThrows(KlammException.class, () -> unpack(archive, cache)).getMessage();
        assertTrue(message.contains("not a private directory") && message.contains("set KLAMM_CACHE"), message);
    }

    @Test
    void nothingIsWrittenOutside() throws IOException {
        assertThrows(KlammException.class, () -> unpack(archive(Map.of("../../outside", "x")), folder));
        assertFalse(Files.exists(folder.resolve("outside")));
    }

    @Test
    void aPathThatTheJvmCannotEncodeIsAvoidedOrExplained() throws IOException {
        Archive archive = archive(FILES);
        String unmappable = folder + "/j\ud800rgen";
        assertComplete(archive.unpack(unmappable, folder.toString()));
        String message = assertThrows(KlammException.class, () -> archive.unpack(unmappable, unmappable)).getMessage();
        assertTrue(message.contains("LC_ALL=C.UTF-8") && message.contains("set KLAMM_CACHE"), message);
    }

    @Test
    void onlyArchivesThatWereNotUsedForAWeekAreRemoved() throws IOException {
        Path old = used("old", 8);
        Path recent = used("recent", 6);
        Path usedAgain = used("again", 8);
        letTimePass();
        used("again", 0);
        unpack(archive(FILES), folder);
        assertFalse(Files.exists(old) || Files.exists(Archive.listOf(old)));
        assertTrue(Files.exists(recent.resolve("k/lib/recent")) && Files.exists(Archive.listOf(usedAgain)));
        assertTrue(Files.exists(usedAgain.resolve("k/lib/again")));
    }

    @Test
    void whatKlammHasNotMadeStays() throws IOException {
        Path added = Files.writeString(used("added", 8).resolve("k/lib/notes.txt"), "mine");
        Path edited = used("edited", 8);
        Files.writeString(Archive.listOf(edited), "4 00000000 k/lib/edited\n");
        Path linked = used("linked", 8).resolve("k/lib");
        Files.createSymbolicLink(linked, Files.move(linked, folder.resolve("elsewhere")));
        letTimePass();
        unpack(archive(FILES), folder);
        assertFalse(Files.exists(added.resolveSibling("added")));
        assertTrue(Files.exists(added) && Files.exists(edited.resolve("k/lib/edited")));
        assertTrue(Files.exists(folder.resolve("elsewhere/linked")));
    }

    @Test
    void anArchiveStaysWhileItsPythonRuns() throws Exception {
        Path python = used("running", 8).resolve("k/python/bin/python3");
        Files.copy(Path.of("/bin/sh"), python, StandardCopyOption.REPLACE_EXISTING);
        letTimePass();
        Process process = new ProcessBuilder(python.toString()).start();
        try {
            unpack(archive(FILES), folder);
            assertTrue(Files.exists(python));
        } finally {
            process.destroyForcibly().waitFor();
        }
        unpack(archive(FILES), folder);
        assertFalse(Files.exists(python));
    }
}
