package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedInputStream;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFileAttributes;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.PosixFilePermissions;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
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
 */
final class Archive {
    private static final Set<PosixFilePermission> PRIVATE = PosixFilePermissions.fromString("rwx------");

    private final URL zip;
    private final String folder;
    private final Map<String, Long> sizes = new HashMap<>();

    /** {@code list} has a line "SIZE CRC32 PATH" for each file. */
    Archive(URL zip, URL list) {
        this.zip = zip;
        try (InputStream file = list.openStream()) {
            byte[] content = file.readAllBytes();
            folder = "archives/" + HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(content), 0, 8);
            new String(content, UTF_8).lines().map(line -> line.split(" ", 3))
                    .forEach(fields -> sizes.put(fields[2], Long.parseLong(fields[0])));
        } catch (IOException | NoSuchAlgorithmException error) {
            throw new KlammException("cannot read " + list, error);
        }
    }

    /** Returns the directory with the files: in the cache, or else in one of this user in {@code temporary}. */
    Path unpack(Path cache, Path temporary) {
        try {
            return complete(cache.toAbsolutePath().resolve(folder));
        } catch (IOException first) {
            Path own = temporary.toAbsolutePath().resolve("klamm-" + System.getProperty("user.name"));
            try {
                return complete(makePrivate(own).resolve(folder));
            } catch (IOException second) {
                throw new KlammException("cannot unpack klamm into " + cache + " (" + first + ") or " + own + " ("
                        + second + "): set KLAMM_CACHE to a directory that can be written", second);
            }
        }
    }

    private Path complete(Path root) throws IOException {
        if (sizes.keySet().stream().allMatch(name -> isRight(root, name))) {
            return root;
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
        return root;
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
