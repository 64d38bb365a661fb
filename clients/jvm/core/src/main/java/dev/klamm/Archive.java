package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedInputStream;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.StandardOpenOption;
import java.nio.file.attribute.PosixFileAttributes;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.PosixFilePermissions;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.zip.ZipEntry;
import java.util.zip.ZipInputStream;

/**
 * Unpacks an archive into the cache. Each file is written under a temporary name and then renamed, so processes need
 * no lock, and the next one completes what a killed one has left.
 *
 * <p>{@code archives/DIGEST/} has an archive's files, and {@code archives/DIGEST.files} lists them. Each use touches
 * that list. The package for Node shares the cache, and has the same logic in {@code lib/archive.js}.
 */
final class Archive {
    private static final Set<PosixFilePermission> PRIVATE = PosixFilePermissions.fromString("rwx------");

    private final URL zip;
    private final byte[] list;
    private final Map<String, Long> sizes;

    /** {@code list} has a line "SIZE CRC32 PATH" for each file. */
    Archive(URL zip, URL list) {
        this.zip = zip;
        try (InputStream file = list.openStream()) {
            this.list = file.readAllBytes();
        } catch (IOException error) {
            throw new KlammException("cannot read " + list, error);
        }
        sizes = sizesIn(this.list);
    }

    static Map<String, Long> sizesIn(byte[] list) {
        Map<String, Long> sizes = new HashMap<>();
        new String(list, UTF_8).lines().map(line -> line.split(" ", 3))
                .forEach(fields -> sizes.put(fields[2], Long.parseLong(fields[0])));
        return sizes;
    }

    static String digestOf(byte[] list) {
        try {
            return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(list), 0, 8);
        } catch (NoSuchAlgorithmException error) {
            throw new KlammException("this JVM has no SHA-256", error);
        }
    }

    static Path listOf(Path root) {
        return root.resolveSibling(root.getFileName() + ".files");
    }

    /**
     * Returns the directory with the files: in the cache, or else in this user's directory in {@code temporary}.
     * The arguments are strings, because the JVM cannot encode every path in every locale.
     */
    Path unpack(String cache, String temporary) {
        try {
            return unpackIn(path(cache));
        } catch (IOException first) {
            String own = "klamm-" + System.getProperty("user.name").replaceAll("[^ -~]+", "_");
            try {
                return unpackIn(makePrivate(path(temporary).resolve(own)));
            } catch (IOException second) {
                throw new KlammException("cannot unpack klamm into " + cache + " (" + first + ") or " + temporary + " ("
                        + second + "): set KLAMM_CACHE to a writable directory from which programs can run", second);
            }
        }
    }

    private static Path path(String name) throws IOException {
        try {
            return Path.of(name).toAbsolutePath();
        } catch (InvalidPathException error) {
            throw new IOException("the JVM cannot use this path; for a name that is not ASCII, it needs a locale such "
                    + "as LC_ALL=C.UTF-8", error);
        }
    }

    private Path unpackIn(Path cache) throws IOException {
        Path root = cache.resolve("archives").resolve(digestOf(list));
        markAsUsed(root); // before the check, so that no other process removes a file after it
        complete(root);
        try {
            if (listOf(root).toFile().length() != list.length) {
                Path fresh = root.resolveSibling("." + UUID.randomUUID() + ".tmp");
                Files.write(fresh, list);
                Files.move(fresh, listOf(root), StandardCopyOption.ATOMIC_MOVE);
            }
            UnusedArchives.remove(root);
        } catch (IOException readOnly) {
            return root;
        }
        return root;
    }

    /** Touches the list of an unpacked archive. A write uses the file system's clock, as for all other lists. */
    static void markAsUsed(Path root) {
        try {
            byte[] content = Files.readAllBytes(listOf(root));
            Files.write(listOf(root), Arrays.copyOf(content, Math.min(content.length, 1)), StandardOpenOption.WRITE);
        } catch (IOException missingOrReadOnly) {
            return;
        }
    }

    private void complete(Path root) throws IOException {
        if (sizes.keySet().stream().allMatch(name -> isRight(root, name))) {
            return;
        }
        try (ZipInputStream entries = new ZipInputStream(new BufferedInputStream(zip.openStream(), 1 << 16))) {
            for (ZipEntry entry; (entry = entries.getNextEntry()) != null;) {
                if (sizes.containsKey(entry.getName()) && !isRight(root, entry.getName())) {
                    write(entries, root, entry.getName());
                }
            }
        }
        for (String name : sizes.keySet()) {
            if (!isRight(root, name)) {
                throw new IOException(name + " is missing or has the wrong size or mode after unpacking");
            }
        }
    }

    private void write(InputStream content, Path root, String name) throws IOException {
        Path target = root.resolve(name).normalize();
        if (!target.startsWith(root.normalize())) {
            throw new IOException(name + " is outside of the archive");
        }
        Path fresh = Files.createDirectories(target.getParent()).resolve("." + UUID.randomUUID() + ".tmp");
        try {
            Files.copy(content, fresh);
            if (isProgram(name)) {
                fresh.toFile().setExecutable(true, false);
            }
            if (!isRight(root, name)) {
                Files.move(fresh, target, StandardCopyOption.ATOMIC_MOVE);
            }
        } catch (IOException error) {
            if (!isRight(root, name)) { // Windows does not replace a file that another process has begun to use
                throw error;
            }
        } finally {
            Files.deleteIfExists(fresh);
        }
        if (isProgram(name) && !target.toFile().canExecute()) {
            throw new IOException(target + " cannot be run: its file system may be mounted noexec");
        }
    }

    private boolean isRight(Path root, String name) {
        File file = root.resolve(name).toFile();
        return file.isFile() && file.length() == sizes.get(name) && (!isProgram(name) || file.canExecute());
    }

    private static boolean isProgram(String name) {
        String inside = name.substring(name.indexOf('/') + 1);
        return inside.equals("klamm") || inside.equals("python/bin/python3");
    }

    /** Another user could have put a program there. On Windows, each user has their own temporary directory. */
    private static Path makePrivate(Path directory) throws IOException {
        if (Executable.IS_WINDOWS) {
            return directory;
        }
        try {
            return Files.createDirectory(directory, PosixFilePermissions.asFileAttribute(PRIVATE));
        } catch (FileAlreadyExistsException exists) {
            var attributes = Files.readAttributes(directory, PosixFileAttributes.class, LinkOption.NOFOLLOW_LINKS);
            Path probe = Files.createTempFile(directory.getParent(), "klamm", null); // a user need not have a name
            boolean isOwn = attributes.owner().equals(Files.getOwner(probe));
            Files.delete(probe);
            if (!isOwn || !attributes.isDirectory() || !attributes.permissions().equals(PRIVATE)) {
                throw new IOException("not a private directory of this user");
            }
            return directory;
        }
    }
}
