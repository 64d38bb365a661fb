package klamm

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
)

// judgedMax is how many bytes of a command's output before and after the stop the cluster gets.
const judgedMax = 1 << 20

// A verdict says whether a command has failed. If not, Reason says why it may have, or is empty.
type verdict struct {
	HasFailed bool `json:"has_failed"`
	Reason    string
}

// judgeShutdown asks the cluster about a command that has ended. status is nil unless it answers the request to stop.
func (c *Cluster) judgeShutdown(status, expected *int, before, after string, leftGroup *string) (judged verdict) {
	last := func(text string) any {
		return unless(strings.ToValidUTF8(text[max(len(text)-judgedMax, 0):], "\uFFFD"), "")
	}
	args := Args{"status": status, "stop_status": expected, "before": last(before), "after": last(after), "left_group": leftGroup, "option": "StopStatus"}
	if _, err := c.send(context.Background(), "judge_shutdown", args, controlTimeout, &judged); err != nil && status != nil {
		judged.Reason = "the cluster could not judge its shutdown"
	}
	return judged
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
	_, reportErr := c.send(context.Background(), "report_scope", nil, cleanupTime, &report)
	isLagKnown := eventsErr == nil && reportErr == nil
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
