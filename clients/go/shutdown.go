package klamm

import (
	"context"
	"errors"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// A shutdown says how an application has ended after it was asked to stop.
type shutdown int

const (
	clean    shutdown = iota
	doubtful          // the application may have failed, but a correct one can end like this too
	failed
)

// cleanStatuses are success, and death by SIGTERM or SIGINT as the system, a JVM or exit(signal) reports it.
var cleanStatuses = []int{0, 143, 15, 241, 130, 254}

var (
	// exceptionLine captures an exception's line: below Python's frames, above those of Java or Node, or by its own prefix.
	exceptionLine = regexp.MustCompile(`(?m)^Traceback \(most recent call last\)[\s\S]*?\n(\S.*)|` +
		`^(\S.*\r?\n)[ \t]+at \S|` +
		`^((?:Exception in thread |panic: |[ +]*Exception Group Traceback).*)`)
	errorWords = regexp.MustCompile(`(?i)\b(error|failed|fatal)\b`)
	// An error with stopWords may only report the request to stop, so it is no evidence.
	stopWords = regexp.MustCompile(`(?i)interrupt|CancelledError|WakeupException|AbortError|Aborted!|context canceled|terminated|signal\W+SIGTERM`)
)

// shutdownOf judges a command by its exit status, and by what it has printed before and after the request to stop.
// An error status or a stack trace alone is only doubt. An error status that comes with an error is evidence.
func shutdownOf(status int, expected *int, before, after string) shutdown {
	if expected != nil && status != *expected {
		return failed
	}
	if !slices.Contains(cleanStatuses, status) {
		if lines := exceptions(after); len(lines) > 0 && !stopWords.MatchString(lines[len(lines)-1]) {
			return failed
		}
		if expected == nil {
			reportsError := errorWords.MatchString(after) && !stopWords.MatchString(after)
			isFatalSignal := status >= 132 && status <= 139 // SIGILL to SIGSEGV
			if reportsError || isFatalSignal {
				return failed
			}
			return doubtful
		}
	}
	if printedException(before, after) != "" {
		return doubtful
	}
	return clean
}

// printedException returns the first exception in a command's output that the request to stop does not explain, or "".
func printedException(before, after string) string {
	unexplained := append(exceptions(before), slices.DeleteFunc(exceptions(after), stopWords.MatchString)...)
	if len(unexplained) == 0 {
		return ""
	}
	return unexplained[0]
}

func exceptions(output string) (lines []string) {
	for _, groups := range exceptionLine.FindAllStringSubmatch(output, -1) {
		lines = append(lines, strings.TrimSpace(strings.Join(groups[1:], "")))
	}
	return lines
}

// warnOfCanceledWork warns if a function reports that the stop has canceled one of its calls, and a group is behind.
// The error alone cannot tell a canceled fetch, which is harmless, from a canceled final commit.
func (c *Cluster) warnOfCanceledWork(err error) {
	if err.Error() == context.Canceled.Error() {
		return
	}
	var report Report
	isLagKnown := c.ownReport(nil, cleanupTime, &report) == nil
	isBehind := func(group GroupSummary) bool { return group.Lag > 0 }
	if !isLagKnown || slices.ContainsFunc(report.Groups, isBehind) {
		text, _ := c.redact(err.Error())
		warn("an application may have failed: it has returned %q, and may have left records uncommitted", text)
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
	// An error that was formatted with %v has only the text of its cause.
	return errors.Is(err, context.Canceled) || strings.HasSuffix(err.Error(), context.Canceled.Error())
}
