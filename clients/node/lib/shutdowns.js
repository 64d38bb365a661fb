// Tells whether a command that was asked to stop has shut down cleanly, or has failed while doing so.
// @ts-nocheck: this file is older than the type check.
"use strict";

/** Success, and death by SIGTERM or SIGINT as the system, a JVM or `exit(signal)` reports it. */
const CLEAN_ENDS = [0, 143, 15, 241, 130, 254, "SIGTERM", "SIGINT"];
/** How `go run`, npm, make, Click and Go's contexts report the signal before they exit with an error. */
const REPORTED_SIGNAL = /^(signal: terminated|npm .* SIGTERM|(make.*)?Terminated|Aborted!|(.*\d |Error: )?context canceled)\s*$/m;
const UNCAUGHT = /^(Traceback \(most recent call last\)|Exception in thread |panic: )/m;
const SHOWN_INTERRUPTION = /(KeyboardInterrupt|CancelledError)\s*$/;

/**
 * Judges a command by its exit status or signal, and by what it has printed since it was asked to stop. Returns "clean",
 * "failed", or "doubtful" if a correct application can end like this too.
 */
function shutdownOf(end, output) {
  const hasException = UNCAUGHT.test(output) && !SHOWN_INTERRUPTION.test(output);
  // A JVM exits with 143 even if a shutdown hook throws, and a shell hides the status of its child.
  if (CLEAN_ENDS.includes(end)) return hasException ? "doubtful" : "clean";
  return REPORTED_SIGNAL.test(output) && !hasException ? "doubtful" : "failed";
}

module.exports = { shutdownOf };
