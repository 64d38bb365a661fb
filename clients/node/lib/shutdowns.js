// Judges a command that klamm has stopped: evidence of a failure fails the test, and doubt gives a warning.
"use strict";

/** Success, and death by SIGTERM or SIGINT as a shell, a JVM or `exit(signal)` reports it. */
const CLEAN_STATUSES = [0, 143, 15, 241, 130, 254];
/** Captures an exception's line: below Python's frames, above those of Java or Node, or by its own prefix. */
const EXCEPTION =
  /^Traceback \(most recent call last\)[\s\S]*?\n(\S.*)|^(\S.*\r?\n)[ \t]+at \S|^((?:Exception in thread |panic: |[ +]*Exception Group Traceback).*)/gm;
const ERROR = /\b(error|failed|fatal)\b/i;
/** An error with these words may only report the request to stop, so it is no evidence. */
const STOP = /interrupt|CancelledError|WakeupException|AbortError|Aborted!|context canceled|terminated|signal\W+SIGTERM/i;

/**
 * Judges a command by its exit status, and by what it has printed before and after the request to stop. An error status
 * or a stack trace alone is only doubt. An error status that comes with an error is evidence.
 * @param {number} status
 * @param {number | undefined} expected
 * @param {string} before
 * @param {string} after
 */
function shutdownOf(status, expected, before, after) {
  if (expected !== undefined && status !== expected) return "failed";
  if (!CLEAN_STATUSES.includes(status)) {
    const last = exceptions(after).at(-1);
    if (last && !STOP.test(last)) return "failed";
    if (expected === undefined) {
      const reportsError = ERROR.test(after) && !STOP.test(after);
      const isFatalSignal = status >= 132 && status <= 139; // SIGILL to SIGSEGV
      return reportsError || isFatalSignal ? "failed" : "doubtful";
    }
  }
  return printedException(before, after) ? "doubtful" : "clean";
}

/**
 * Returns the first exception in a command's output that the request to stop does not explain, if any.
 * @param {string} before
 * @param {string} after
 */
function printedException(before, after) {
  return exceptions(before).at(0) ?? exceptions(after).find((line) => !STOP.test(line));
}

/** @param {string} output */
function exceptions(output) {
  return [...output.matchAll(EXCEPTION)].map((groups) => groups.slice(1).join("").trim());
}

module.exports = { printedException, shutdownOf };
