// Judges a command that klamm has stopped: evidence of a failure fails the test, and doubt gives a warning.
"use strict";

/** Success, and death by SIGTERM or SIGINT as a shell, a JVM or `exit(signal)` reports it. */
const CLEAN_STATUSES = [0, 143, 15, 241, 130, 254];
/** Words that report an error, including those of common system errors. */
const ERROR = /(error|exception)\b|\b(traceback|panic|fatal|failed|cannot|could not|unable to|no such|denied|refused)\b/i;
/** Where such words mean nothing: an interruption, frames, routine log lines, a wrapper's echo, empty values. */
const NO_REPORT = /^.*(: |\] )(terminated|interrupt(ed)?)\W*$|^(\t|\s\s)\s*[^\s+|].*|(^ ?|=|[\d\]] +)(info|debug|warn|warning) .*|\berror\W{1,3}(null[,}]|\x22\x22)|^(npm|make)\b.*|\b(0|no|without) (error|failed)|\b\w+=(0|null|none|<nil>)|failed: 0\b/gi;
/** The ways in which runtimes and wrappers name the request to stop. */
const STOP =
  /KeyboardInterrupt|CancelledError|(Interrupt\w*|Wakeup)Exception|AbortError|Aborted!|context canceled|signal\W+SIGTERM|(Error|exit code) 143|(cancell?ed|interrupted) by user/i;
const FRAME_OR_PANIC = /^(\s+at |panic: )/;
/** A line that reports only the request to stop. It explains an error status, unless the runtime reports a crash. */
const ONLY_STOP = /^(signal: terminated|npm .* SIGTERM|(make.*)?Terminated|Aborted!|(.*\d |Error: )?context canceled)\s*$/m;
const CRASH = /^(Traceback \(|Exception in thread |panic: |Node\.js v\d)/m;
/** A runtime's own mark of an error that nothing has caught. */
const UNCAUGHT = /^(Exception in thread |panic: )|Task exception was never retrieved|\b(unhandledRejection|uncaughtException)($|[^\w ]| at\b| \w*Error)/;
/** The end of a stack trace of Java, Go, Node or Python. */
const TRACE = /\n([ \t]+(at |\.\.\. \d|\S+\.go:\d)|Node\.js v\d| {2}File .*\r?\n( {4}.*\r?\n)*\S).*/;
const FINAL_TRACE = new RegExp(`${TRACE.source}$`);

/**
 * Returns whether a stopped command has an error status, and its last report is an error rather than the request to stop.
 * @param {number} status
 * @param {number | undefined} expected
 * @param {string} output
 * @param {string} after the part of the output that follows the request to stop
 */
function hasFailed(status, expected, output, after) {
  if (expected !== undefined && status !== expected) return true;
  if (CLEAN_STATUSES.includes(status)) return false;
  if (expected !== undefined) return TRACE.test(after) && endsInError(after);
  const isFatalSignal = status >= 132 && status <= 139; // SIGILL to SIGSEGV
  if (isFatalSignal) return true;
  if (ONLY_STOP.test(after) && !CRASH.test(after)) return false;
  // A dying process may have printed its trace just before the request.
  return endsInError(FINAL_TRACE.test(output.trimEnd()) ? output : after);
}

/**
 * Returns why a stopped command that has not clearly failed may have done so, or "".
 * @param {number} status
 * @param {number | undefined} expected
 * @param {string} after
 */
function doubtAboutStop(status, expected, after) {
  if (expected === undefined && !CLEAN_STATUSES.includes(status)) {
    return "it has exited with an error status. If its code does so on purpose when stopped, pass stopStatus";
  }
  // A shell or a JVM reports the signal, whatever has happened since. Only the last line can then tell.
  const isStatusHidden = status !== 0 && expected === undefined;
  if (isStatusHidden && endsInError(after.trimEnd().split("\n").at(-1) ?? "")) return "its last line reports an error";
  return after.includes("Traceback (") && endsInError(after) ? "it has printed a traceback during its shutdown" : "";
}

/**
 * Returns why a part of a command may have died, or "".
 * @param {string} output
 * @param {string | undefined} leftGroup a group that has lost a consumer
 */
function doubtAboutOutput(output, leftGroup) {
  const uncaught = output.split("\n").find((line) => UNCAUGHT.test(line) && !namesStop(line));
  if (uncaught) return `it has printed an uncaught error: ${uncaught}`;
  if (leftGroup && TRACE.test(output)) return `it has printed a stack trace, and some consumer had left group ${leftGroup} before the stop`;
  return "";
}

/**
 * Returns whether a line reports an error, and neither it nor a later one names the request to stop.
 * @param {string} output
 */
function endsInError(output) {
  for (const line of output.split("\n").reverse()) {
    if (namesStop(line)) return false;
    if (ERROR.test(line.replace(NO_REPORT, ""))) return true;
  }
  return false;
}

/** @param {string} line */
function namesStop(line) {
  // A frame can have any name, and a panic is a crash whatever its cause.
  return STOP.test(line) && !FRAME_OR_PANIC.test(line);
}

module.exports = { doubtAboutOutput, doubtAboutStop, hasFailed };
