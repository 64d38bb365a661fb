package klamm

import (
	"context"
	"errors"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// cleanStatuses are success, and death by SIGTERM or SIGINT as the system, a JVM or exit(signal) reports it.
var cleanStatuses = []int{0, 143, 15, 241, 130, 254}

var (
	// Words that report an error, including those of common system errors.
	errorWords = regexp.MustCompile(`(?i)(error|exception)\b|\b(traceback|panic|fatal|failed|cannot|could not|unable to|no such|denied|refused)\b`)
	// Where such words mean nothing: an interruption, frames, routine log lines, a wrapper's echo, empty values.
	noReport = regexp.MustCompile(`(?i)^.*(: |\] )(terminated|interrupt(ed)?)\W*$|^(\t|\s\s)\s*[^\s+|].*|(^ ?|=|[\d\]] +)(info|debug|warn|warning) .*|\berror\W{1,3}(null[,}]|\x22\x22)|^(npm|make)\b.*|\b(0|no|without) (error|failed)|\b\w+=(0|null|none|<nil>)|failed: 0\b`)
	// The ways in which runtimes and wrappers name the request to stop.
	stopWords = regexp.MustCompile(`(?i)KeyboardInterrupt|CancelledError|(Interrupt\w*|Wakeup)Exception|AbortError|Aborted!|context canceled|` +
		`signal\W+SIGTERM|(Error|exit code) 143|(cancell?ed|interrupted) by user`)
	frameOrPanic = regexp.MustCompile(`^(\s+at |panic: )`)
	// A line that reports only the request to stop. It explains an error status, unless the runtime reports a crash.
	onlyStop  = regexp.MustCompile(`(?m)^(signal: terminated|npm .* SIGTERM|(make.*)?Terminated|Aborted!|(.*\d |Error: )?context canceled)\s*$`)
	crashMark = regexp.MustCompile(`(?m)^(Traceback \(|Exception in thread |panic: |Node\.js v\d)`)
	// A runtime's own mark of an error that nothing has caught.
	uncaughtMark = regexp.MustCompile(`^(Exception in thread |panic: )|Task exception was never retrieved|\b(unhandledRejection|uncaughtException)($|[^\w ]| at\b| \w*Error)`)
	// The end of a stack trace of Java, Go, Node or Python.
	trace      = regexp.MustCompile(`\n([ \t]+(at |\.\.\. \d|\S+\.go:\d)|Node\.js v\d| {2}File .*\r?\n( {4}.*\r?\n)*\S).*`)
	finalTrace = regexp.MustCompile(trace.String() + `\s*$`)
)

// hasFailed reports whether a stopped command has an error status, and its last report is an error rather than the
// request to stop. after is the part of its output that follows that request.
func hasFailed(status int, expected *int, output, after string) bool {
	if expected != nil && status != *expected {
		return true
	}
	if slices.Contains(cleanStatuses, status) {
		return false
	}
	if expected != nil {
		return trace.MatchString(after) && endsInError(after)
	}
	ending := after
	if finalTrace.MatchString(output) { // a dying process may have printed its trace just before the request
		ending = output
	}
	isFatalSignal := status >= 132 && status <= 139 // SIGILL to SIGSEGV
	isExplained := onlyStop.MatchString(after) && !crashMark.MatchString(after)
	return isFatalSignal || (!isExplained && endsInError(ending))
}

// doubtAboutStop returns why a stopped command that has not clearly failed may have done so, or "".
func doubtAboutStop(status int, expected *int, after string) string {
	if expected == nil && !slices.Contains(cleanStatuses, status) {
		return "it has exited with an error status. If its code does so on purpose when stopped, set StopStatus"
	}
	// A shell or a JVM reports the signal, whatever has happened since. Only the last line can then tell.
	isStatusHidden := status != 0 && expected == nil
	after = strings.TrimRight(after, " \t\r\n")
	if isStatusHidden && endsInError(after[strings.LastIndex(after, "\n")+1:]) {
		return "its last line reports an error"
	}
	if strings.Contains(after, "Traceback (") && endsInError(after) {
		return "it has printed a traceback during its shutdown"
	}
	return ""
}

// doubtAboutOutput returns why a part of a command may have died, or "". leftGroup has lost a consumer, or is nil.
func doubtAboutOutput(output string, leftGroup *string) string {
	for _, line := range strings.Split(output, "\n") {
		if uncaughtMark.MatchString(line) && !namesStop(line) {
			return "it has printed an uncaught error: " + line
		}
	}
	if leftGroup != nil && trace.MatchString(output) {
		return "it has printed a stack trace, and some consumer had left group " + *leftGroup + " before the stop"
	}
	return ""
}

// endsInError reports whether a line reports an error, and neither it nor a later one names the request to stop.
func endsInError(output string) bool {
	lines := strings.Split(output, "\n")
	slices.Reverse(lines)
	for _, line := range lines {
		if namesStop(line) {
			return false
		}
		if errorWords.MatchString(noReport.ReplaceAllString(line, "")) {
			return true
		}
	}
	return false
}

func namesStop(line string) bool {
	// A frame can have any name, and a panic is a crash whatever its cause.
	return stopWords.MatchString(line) && !frameOrPanic.MatchString(line)
}

// warnOfCanceledWork warns if a function reports that the stop has canceled one of its calls, and a group that a consumer
// has left during that stop is behind. The error alone cannot tell a harmless canceled fetch from a canceled final commit.
func (c *Cluster) warnOfCanceledWork(name string, err error, stoppedMs int64) {
	if err.Error() == context.Canceled.Error() {
		return
	}
	var report Report
	var events []Event
	_, eventsErr := c.send(context.Background(), "events", Args{"unasked_since": stoppedMs - 1}, 0, &events)
	isLagKnown := eventsErr == nil && c.ownReport(nil, cleanupTime, &report) == nil
	isLeftBehind := func(group GroupSummary) bool {
		return group.Lag > 0 && slices.ContainsFunc(events, func(event Event) bool { return event.Group == group.Group })
	}
	if !isLagKnown || slices.ContainsFunc(report.Groups, isLeftBehind) {
		text, _ := c.redact(err.Error())
		c.warn("%s may have failed: it has returned %q, and may have left records uncommitted", name, text)
	}
}

// isOnlyCancellation reports whether an error is caused by a canceled context, and has no other failure joined to it,
// as in errors.Join(ctx.Err(), consumer.Close()). The several %w of one fmt.Errorf describe a single failure.
func isOnlyCancellation(err error) bool {
	for cause := err; cause != nil; cause = errors.Unwrap(cause) {
		if reflect.TypeOf(cause) == reflect.TypeOf(errors.Join(cause)) {
			parts := cause.(interface{ Unwrap() []error }).Unwrap()
			return !slices.ContainsFunc(parts, func(part error) bool { return !isOnlyCancellation(part) })
		}
	}
	// An error that was formatted with %v has only the text of its cause, perhaps inside a slice or a struct.
	text := strings.TrimRight(err.Error(), `]})"`)
	return errors.Is(err, context.Canceled) || strings.HasSuffix(text, context.Canceled.Error())
}
