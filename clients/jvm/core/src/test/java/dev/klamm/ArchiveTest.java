package dev.klamm;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Collections;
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
        assertEquals(folder.resolve("archives/135a25d99fb0327c"), archive(Map.of("k/a", "b")).unpack(folder, folder));
    }

    @Test
    void tenUnpackAtOnce() throws Exception {
        Archive archive = archive(FILES);
        Callable<Path> unpack = () -> archive.unpack(folder.resolve("cache"), folder);
        var threads = Executors.newFixedThreadPool(10);
        for (var root : threads.invokeAll(Collections.nCopies(10, unpack))) {
            assertTrue(root.get().startsWith(folder.resolve("cache")));
            assertComplete(root.get());
        }
        threads.shutdown();
    }

    @Test
    void aDamagedCacheIsRepaired() throws IOException {
        Path root = archive(FILES).unpack(folder, folder);
        Files.delete(root.resolve("k/empty"));
        Files.writeString(root.resolve("k/a name.txt"), "te");
        root.resolve("k/klamm").toFile().setExecutable(false, false);
        assertComplete(archive(FILES).unpack(folder, folder));
    }

    @Test
    void aCompleteCacheNeedsNoZip() throws IOException {
        Archive archive = archive(FILES);
        Path root = archive.unpack(folder, folder);
        Files.delete(folder.resolve("zip"));
        assertEquals(root, archive.unpack(folder, folder));
    }

    @Test
    void withoutACacheOnlyAPrivateDirectoryIsUsed() throws IOException {
        Archive archive = archive(FILES);
        Path cache = Files.createFile(folder.resolve("no directory"));
        Path own = folder.resolve("klamm-" + System.getProperty("user.name"));
        assertComplete(archive.unpack(cache, folder));
        assertTrue(archive.unpack(cache, folder).startsWith(own));

        Files.setPosixFilePermissions(own, PosixFilePermissions.fromString("rwxrwxrwx"));
        String message = assertThrows(KlammException.class, () -> archive.unpack(cache, folder)).getMessage();
        assertTrue(message.contains("not a private directory") && message.contains("set KLAMM_CACHE"), message);
    }

    @Test
    void nothingIsWrittenOutside() throws IOException {
        assertThrows(KlammException.class, () -> archive(Map.of("../../outside", "x")).unpack(folder, folder));
        assertFalse(Files.exists(folder.resolve("outside")));
    }
}
