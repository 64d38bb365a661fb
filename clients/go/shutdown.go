package klamm

import (
	"context"
	"errors"
	"reflect"
	"regexp"
	"slices"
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
	// reportedSignal matches how "go run", npm, make, Click and contexts report the signal before they exit with an error.
	reportedSignal    = regexp.MustCompile(`(?m)^(signal: terminated|npm .* SIGTERM|(make.*)?Terminated|Aborted!|(.*\d |Error: )?context canceled)\s*$`)
	uncaught          = regexp.MustCompile(`(?m)^(Traceback \(most recent call last\)|Exception in thread |panic: )`)
	shownInterruption = regexp.MustCompile(`(KeyboardInterrupt|CancelledError)\s*\z`)
)

// shutdownOf judges a command by its exit status, and by what it has printed since it was asked to stop.
func shutdownOf(status int, output string) shutdown {
	hasException := uncaught.MatchString(output) && !shownInterruption.MatchString(output)
	switch isClean := slices.Contains(cleanStatuses, status); {
	case isClean && !hasException:
		return clean
	case isClean: // a JVM exits with 143 even if a shutdown hook throws, and a shell hides the status of its child
		return doubtful
	case reportedSignal.MatchString(output) && !hasException:
		return doubtful
	}
	return failed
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
	return errors.Is(err, context.Canceled)
}
