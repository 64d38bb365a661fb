package dev.klamm;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/** Finds klamm: the one that KLAMM_EXECUTABLE names, else the archive on the class path, else the one on PATH. */
final class Executable {
    static final boolean IS_WINDOWS = System.getProperty("os.name").startsWith("Windows");

    private static Path unpacked;

    private Executable() {
    }

    static synchronized List<String> command(Map<String, String> environment) {
        String named = environment.getOrDefault("KLAMM_EXECUTABLE", "");
        if (!named.isEmpty()) {
            if (!new File(named).isFile()) {
                throw new KlammException("KLAMM_EXECUTABLE names " + named + ", which is not a file");
            }
            return List.of(new File(named).getAbsolutePath());
        }
        String name = "klamm-" + version() + "-" + platform();
        URL zip = Executable.class.getResource("/" + name + ".zip");
        URL list = Executable.class.getResource("/" + name + ".zip.files");
        if (zip != null && list != null) {
            String python = name + (IS_WINDOWS ? "/python/python.exe" : "/python/bin/python3");
            if (unpacked != null) {
                Archive.markAsUsed(unpacked);
            }
            if (unpacked == null || !Files.exists(unpacked.resolve(python))) {
                unpacked = new Archive(zip, list).unpack(cache(environment), System.getProperty("java.io.tmpdir"));
            }
            return List.of(unpacked.resolve(python).toString(), "-m", "klamm");
        }
        return List.of(onPath(environment));
    }

    private static String onPath(Map<String, String> environment) {
        for (String folder : environment.getOrDefault("PATH", environment.getOrDefault("Path", ""))
                .split(File.pathSeparator)) {
            for (String name : IS_WINDOWS ? List.of("klamm.exe", "klamm.cmd") : List.of("klamm")) {
                File file = new File(folder, name);
                if (!folder.isEmpty() && file.isFile() && file.canExecute()) {
                    return file.getAbsolutePath();
                }
            }
        }
        boolean hasArchive = platform().matches("(linux|macos)-(x86_64|arm64)|windows-x86_64");
        throw new KlammException("klamm was not found: " + (hasArchive
                ? "add the test dependency dev.klamm:klamm-archive:" + version() + ":" + platform()
                        + ", which tools/install.py builds in a checkout of klamm, or "
                : "there is no archive for " + platform() + ", so ")
                + "install klamm with pipx, and put it on PATH or name it in KLAMM_EXECUTABLE");
    }

    /** HOME comes first, as in the package for Node, which shares the cache. */
    private static String cache(Map<String, String> environment) {
        String named = environment.getOrDefault("KLAMM_CACHE", "");
        String home = IS_WINDOWS ? "" : environment.getOrDefault("HOME", "");
        return named.isEmpty() ? (home.isEmpty() ? System.getProperty("user.home") : home) + "/.cache/klamm" : named;
    }

    static String version() {
        try (InputStream file = Executable.class.getResourceAsStream("version")) {
            return new String(file.readAllBytes(), UTF_8).strip();
        } catch (IOException error) {
            throw new KlammException("cannot read the jar of klamm", error);
        }
    }

    /** Throws KlammException unless a program or cluster has reported the version of this package. */
    static void checkVersion(String subject, Map<String, Object> response) {
        Object reported = response.get("version");
        if (!version().equals(reported)) {
            throw new KlammException(subject
                    + (reported == null ? " does not report its version" : " has version " + reported)
                    + ", but this package needs klamm " + version()
                    + ": install that version, or change the package's version to match");
        }
    }

    private static String platform() {
        String system = System.getProperty("os.name").toLowerCase(Locale.ROOT).replace("mac os x", "macos");
        String processor = System.getProperty("os.arch").replace("amd64", "x86_64").replace("aarch64", "arm64");
        return (IS_WINDOWS ? "windows" : system) + "-" + processor + (hasMusl() ? "-musl" : "");
    }

    private static boolean hasMusl() {
        try {
            return Files.readString(Path.of("/proc/self/maps"), ISO_8859_1).contains("/ld-musl-");
        } catch (IOException notLinux) {
            return false;
        }
    }
}
