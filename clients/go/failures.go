package klamm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
)

// A failure is a pause, an isolation, an expired certificate, an outage or a stopped node.
type failure struct {
	// control and args undo it.
	control string
	args    Args
	// endedBy has the controls that end it, and the actions for its node.
	endedBy []string
	// text names it, if a test may not expect a reset to end it.
	text               string
	outlastsPassedTest bool
	// owner is the newest test that was running when it began, or nil.
	owner *watch
}

// failingControl matches the control of a rule that may cause a failure.
var failingControl = regexp.MustCompile(`\b(pause|isolate|rotate_certificates)\b`)

// failureOf returns the failure that a control causes, if it causes one.
func failureOf(control string, args Args) (failure, bool) {
	recoveries := []string{"recover", "reset", "restore"}
	ofNode := func(undo string, endedBy ...string) failure {
		return failure{control: "node", args: Args{"id": args["id"], "do": undo}, endedBy: append(endedBy, undo)}
	}
	hold := func(name, undo string) failure {
		// A pause or an isolation also ends with the node's process.
		f := ofNode(undo, append(recoveries, "outage", "kill", "stop", "restart", "relocate")...)
		f.text = fmt.Sprintf("the %s of node %v", name, args["id"])
		return f
	}
	if control == "node" {
		control = fmt.Sprint(args["do"])
	}
	switch control {
	case "pause":
		return hold("pause", "resume"), true
	case "isolate":
		return hold("isolation", "rejoin"), true
	case "kill", "stop":
		f := ofNode("start", "end_outage", "restart")
		f.outlastsPassedTest = true
		return f, true
	case "outage":
		return failure{control: "end_outage", endedBy: []string{"end_outage", "reset", "restore"}, text: "the outage", outlastsPassedTest: true}, true
	case "rotate_certificates":
		return failure{control: control, endedBy: append(recoveries, control), text: "the expired certificate"}, fmt.Sprint(args["expired"]) == "true"
	case "fault":
		return failure{control: "recover"}, failingControl.MatchString(fmt.Sprint(args["control"]))
	}
	return failure{}, false
}

// trackFailure forgets the failures that a control has ended, and remembers the one that it has caused.
// A control that has timed out may have caused it too.
func (c *Cluster) trackFailure(control string, args Args, err error) {
	if err == nil {
		c.takeFailures(func(f failure) bool {
			if control == "node" && fmt.Sprint(f.args["id"]) == fmt.Sprint(args["id"]) {
				return slices.Contains(f.endedBy, fmt.Sprint(args["do"]))
			}
			return slices.Contains(f.endedBy, control)
		})
	}
	if caused, isFailure := failureOf(control, args); isFailure && (err == nil || hasStatus(err, http.StatusRequestTimeout)) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(c.watches) > 0 {
			caused.owner = c.watches[len(c.watches)-1]
		}
		c.failures = append(c.failures, caused)
	}
}

// takeFailures returns the failures that are due, and forgets them.
func (c *Cluster) takeFailures(isDue func(failure) bool) []failure {
	c.mu.Lock()
	defer c.mu.Unlock()
	due := slices.DeleteFunc(slices.Clone(c.failures), func(f failure) bool { return !isDue(f) })
	c.failures = slices.DeleteFunc(c.failures, isDue)
	return due
}

// undoFailures undoes the failures that are due, newest first.
func (c *Cluster) undoFailures(isDue func(failure) bool) {
	due := c.takeFailures(isDue)
	slices.Reverse(due)
	for _, f := range due {
		// A conflict means that something else has ended the failure, for example a rule's control.
		if err := c.Control(context.Background(), f.control, f.args, nil); err != nil && !hasStatus(err, http.StatusConflict) {
			c.warn("cannot undo a failure that the test has caused: %v", err)
		}
	}
}

// warnOfReset warns of the failures that a test's reset ends, although a parent test or TestMain has caused them.
func (c *Cluster) warnOfReset(w *watch) {
	c.mu.Lock()
	failures := slices.Clone(c.failures)
	c.mu.Unlock()
	for _, f := range failures {
		if f.text != "" && (f.owner == nil || w.isWithin(f.owner)) {
			c.warn("a reset or restore ends %s, which was set up outside this test, so the tests go on without it: "+
				"cause the failure after each reset", f.text)
		}
	}
}

func hasStatus(err error, status int) bool {
	var refusal *ControlError
	return errors.As(err, &refusal) && refusal.Status == status
}

// followRelocation takes the new addresses from the result of the control "node", if it has relocated the node.
func (c *Cluster) followRelocation(body []byte) {
	var state NodeState
	if json.Unmarshal(body, &state) != nil || state.BootstrapServers == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ready.BootstrapServers = state.BootstrapServers
	c.ready.ClientConfig["bootstrap.servers"] = state.BootstrapServers
	for i, node := range c.ready.Nodes {
		if node.ID == state.ID {
			c.ready.Nodes[i].Address = state.Address
		}
	}
}

// addresses returns a copy of the fields that a relocation changes.
func (c *Cluster) addresses() ready {
	c.mu.Lock()
	defer c.mu.Unlock()
	return ready{BootstrapServers: c.ready.BootstrapServers, ClientConfig: maps.Clone(c.ready.ClientConfig), Nodes: slices.Clone(c.ready.Nodes)}
}
