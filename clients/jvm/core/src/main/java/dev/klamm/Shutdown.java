package dev.klamm;

import java.util.Set;
import java.util.regex.Pattern;

/** Judges a command that klamm has stopped: evidence of a failure fails the test, and doubt gives a warning. */
final class Shutdown {
    /** Success, and death by SIGTERM or SIGINT as the system, a JVM or {@code exit(signal)} reports it. */
    private static final Set<Integer> CLEAN_STATUSES = Set.of(0, 143, 15, 241, 130, 254);
    /** Words that report an error, including those of common system errors. */
    private static final Pattern ERROR = Pattern.compile(
            "(?i)(error|exception)\\b|\\b(traceback|panic|fatal|failed|cannot|could not|unable to|no such|denied|"
            + "refused)\\b");
    /** Where such words mean nothing: an interruption, frames, routine log lines, a wrapper's echo, empty values. */
    private static final Pattern NO_REPORT = Pattern.compile(
            "(?i)^.*(: |\\] )(terminated|interrupt(ed)?)\\W*$|"
            + "^(\\t|\\s\\s)\\s*[^\\s+|].*|(^ ?|=|[\\d\\]] +)(info|debug|warn|warning) .*|"
            + "\\berror\\W{1,3}(null[,}]|\\x22\\x22)|"
            + "^(npm|make)\\b.*|"
            + "\\b(0|no|without) (error|failed)|\\b\\w+=(0|null|none|<nil>)|failed: 0\\b");
    /** The ways in which runtimes and wrappers name the request to stop. */
    private static final Pattern STOP = Pattern.compile(
            "(?i)KeyboardInterrupt|CancelledError|(Interrupt\\w*|Wakeup)Exception|AbortError|Aborted!|"
            + "context canceled|signal\\W+SIGTERM|(Error|exit code) 143|"
            + "(cancell?ed|interrupted) by user");
    private static final Pattern FRAME_OR_PANIC = Pattern.compile("^(\\s+at |panic: )");
    /** A line that reports only the request to stop. It explains an error status, unless a crash is reported too. */
    private static final Pattern ONLY_STOP = Pattern.compile(
            "(?m)^(signal: terminated|npm .* SIGTERM|(make.*)?Terminated|Aborted!|"
            + "(.*\\d |Error: )?context canceled)\\s*$");
    private static final Pattern CRASH = Pattern.compile(
            "(?m)^(Traceback \\(|Exception in thread |panic: |Node\\.js v\\d)");
    /** A runtime's own mark of an error that nothing has caught. */
    private static final Pattern UNCAUGHT = Pattern.compile(
            "^(Exception in thread |panic: )|Task exception was never retrieved|\\b(unhandledRejection|"
            + "uncaughtException)($|[^\\w ]| at\\b| \\w*Error)");
    /** The end of a stack trace of Java, Go, Node or Python. */
    private static final Pattern TRACE = Pattern.compile(
            "\\n([ \\t]+(at |\\.\\.\\. \\d|\\S+\\.go:\\d)|Node\\.js v\\d| {2}File .*\\r?\\n( {4}.*\\r?\\n)*\\S).*");
    private static final Pattern FINAL_TRACE = Pattern.compile(TRACE.pattern() + "$");

    private Shutdown() {
    }

    /**
     * Returns whether a stopped command has an error status, and its last report is an error rather than the request to
     * stop. {@code after} is the part of its output that follows that request.
     */
    static boolean hasFailed(int status, Integer expected, String output, String after) {
        if (expected != null && status != expected) {
            return true;
        }
        if (CLEAN_STATUSES.contains(status)) {
            return false;
        }
        if (expected != null) {
            return TRACE.matcher(after).find() && endsInError(after);
        }
        boolean isFatalSignal = status >= 132 && status <= 139; // SIGILL to SIGSEGV
        if (isFatalSignal) {
            return true;
        }
        if (ONLY_STOP.matcher(after).find() && !CRASH.matcher(after).find()) {
            return false;
        }
        // A dying process may have printed its trace just before the request.
        return endsInError(FINAL_TRACE.matcher(output.stripTrailing()).find() ? output : after);
    }

    /** Returns why a stopped command that has not clearly failed may have done so, or "". */
    static String doubtAboutStop(int status, Integer expected, String after) {
        if (expected == null && !CLEAN_STATUSES.contains(status)) {
            return "it has exited with an error status. If its code does so on purpose when stopped, set stopStatus";
        }
        // A shell or a JVM reports the signal, whatever has happened since. Only the last line can then tell.
        boolean isStatusHidden = status != 0 && expected == null;
        String lastLine = after.substring(after.stripTrailing().lastIndexOf('\n') + 1);
        if (isStatusHidden && endsInError(lastLine)) {
            return "its last line reports an error";
        }
        if (after.contains("Traceback (") && endsInError(after)) {
            return "it has printed a traceback during its shutdown";
        }
        return "";
    }

    /** Returns why a part of a command may have died, or "". {@code leftGroup} has lost a consumer, or is null. */
    static String doubtAboutOutput(String output, String leftGroup) {
        for (String line : output.split("\n")) {
            if (UNCAUGHT.matcher(line).find() && !namesStop(line)) {
                return "it has printed an uncaught error: " + line;
            }
        }
        if (leftGroup != null && TRACE.matcher(output).find()) {
            return "it has printed a stack trace, and some consumer had left group " + leftGroup + " before the stop";
        }
        return "";
    }

    /** Returns whether a line reports an error, and neither it nor a later one names the request to stop. */
    private static boolean endsInError(String output) {
        String[] lines = output.split("\n");
        for (int i = lines.length - 1; i >= 0 && !namesStop(lines[i]); i--) {
            if (ERROR.matcher(NO_REPORT.matcher(lines[i]).replaceAll("")).find()) {
                return true;
            }
        }
        return false;
    }

    private static boolean namesStop(String line) {
        // A frame can have any name, and a panic is a crash whatever its cause.
        return STOP.matcher(line).find() && !FRAME_OR_PANIC.matcher(line).find();
    }
}
