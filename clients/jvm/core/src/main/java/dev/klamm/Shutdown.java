package dev.klamm;

import java.util.Set;
import java.util.regex.Pattern;

/** How a command has ended after it was asked to stop. */
enum Shutdown {
    CLEAN,
    /** The application may have failed, but a correct one can end like this too. */
    DOUBTFUL,
    FAILED;

    /** Success, and death by SIGTERM or SIGINT as the system, a JVM or {@code exit(signal)} reports it. */
    private static final Set<Integer> CLEAN_STATUSES = Set.of(0, 143, 15, 241, 130, 254);
    /** How `go run`, npm, make, Click and Go's contexts report the signal before they exit with an error. */
    private static final Pattern REPORTED_SIGNAL = Pattern.compile(
        "(?m)^(signal: terminated|npm .* SIGTERM|(make.*)?Terminated|Aborted!|(.*\\d |Error: )?context canceled)\\s*$");
    private static final Pattern UNCAUGHT =
            Pattern.compile("(?m)^(Traceback \\(most recent call last\\)|Exception in thread |panic: )");
    private static final Pattern SHOWN_INTERRUPTION = Pattern.compile("(KeyboardInterrupt|CancelledError)\\s*\\z");

    /** Judges a command by its exit status, and by what it has printed since it was asked to stop. */
    static Shutdown of(int status, String output) {
        boolean hasException = UNCAUGHT.matcher(output).find() && !SHOWN_INTERRUPTION.matcher(output).find();
        if (CLEAN_STATUSES.contains(status)) {
            // A JVM exits with 143 even if a shutdown hook throws, and a shell hides the status of its child.
            return hasException ? DOUBTFUL : CLEAN;
        }
        return REPORTED_SIGNAL.matcher(output).find() && !hasException ? DOUBTFUL : FAILED;
    }
}
