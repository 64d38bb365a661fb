package dev.klamm;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** How a command has ended after it was asked to stop. */
enum Shutdown {
    CLEAN,
    /** The application may have failed, but a correct one can end like this too. */
    DOUBTFUL,
    FAILED;

    /** Success, and death by SIGTERM or SIGINT as the system, a JVM or {@code exit(signal)} reports it. */
    private static final Set<Integer> CLEAN_STATUSES = Set.of(0, 143, 15, 241, 130, 254);
    /** Captures an exception's line: below Python's frames, above those of Java or Node, or by its own prefix. */
    private static final Pattern EXCEPTION = Pattern.compile(
            "(?m)^Traceback \\(most recent call last\\)[\\s\\S]*?\\n(\\S.*)|"
            + "^(\\S.*\\r?\\n)[ \\t]+at \\S|"
            + "^((?:Exception in thread |panic: |[ +]*Exception Group Traceback).*)");
    private static final Pattern ERROR = Pattern.compile("(?i)\\b(error|failed|fatal)\\b");
    /** An error with these words may only report the request to stop, so it is no evidence. */
    private static final Pattern STOP = Pattern.compile(
            "(?i)interrupt|CancelledError|WakeupException|AbortError|Aborted!|"
            + "context canceled|terminated|signal\\W+SIGTERM");

    /**
     * Judges a command by its exit status, and by what it has printed before and after the request to stop. An error
     * status or a stack trace alone is only doubt. An error status that comes with an error is evidence.
     */
    static Shutdown of(int status, Integer expected, String before, String after) {
        if (expected != null && status != expected) {
            return FAILED;
        }
        if (!CLEAN_STATUSES.contains(status)) {
            List<String> lines = exceptions(after).toList();
            if (!lines.isEmpty() && !mentionsStop(lines.get(lines.size() - 1))) {
                return FAILED;
            }
            if (expected == null) {
                boolean reportsError = ERROR.matcher(after).find() && !mentionsStop(after);
                boolean isFatalSignal = status >= 132 && status <= 139; // SIGILL to SIGSEGV
                return reportsError || isFatalSignal ? FAILED : DOUBTFUL;
            }
        }
        return printedException(before, after).isPresent() ? DOUBTFUL : CLEAN;
    }

    /** Returns the first exception in a command's output that the request to stop does not explain. */
    static Optional<String> printedException(String before, String after) {
        return Stream.concat(exceptions(before), exceptions(after).filter(line -> !mentionsStop(line))).findFirst();
    }

    private static boolean mentionsStop(String text) {
        return STOP.matcher(text).find();
    }

    private static Stream<String> exceptions(String output) {
        return EXCEPTION.matcher(output).results()
                .flatMap(match -> Stream.of(match.group(1), match.group(2), match.group(3)))
                .filter(Objects::nonNull).map(String::strip);
    }
}
