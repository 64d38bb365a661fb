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

// A failure is a pause, an isolation or an expired certificate, with the control that undoes it.
type failure struct {
	control  string
	args     Args
	isOfTest bool
}

var (
	undoActions = map[string]string{"pause": "resume", "isolate": "rejoin"}
	// failingControl matches the control of a rule that may cause a failure.
	failingControl = regexp.MustCompile(`\b(pause|isolate|rotate_certificates)\b`)
)

// failureOf returns the failure that a control causes, if it causes one.
func failureOf(control string, args Args) (failure, bool) {
	switch control {
	case "node":
		action, isFailure := undoActions[fmt.Sprint(args["do"])]
		return failure{control: "node", args: Args{"id": args["id"], "do": action}}, isFailure
	case "rotate_certificates":
		return failure{control: "rotate_certificates"}, fmt.Sprint(args["expired"]) == "true"
	case "fault":
		return failure{control: "recover"}, failingControl.MatchString(fmt.Sprint(args["control"]))
	}
	return failure{}, false
}

// trackFailure remembers the failure that a control has caused. A control that has timed out may have caused it too.
func (c *Cluster) trackFailure(control string, args Args, err error) {
	if caused, isFailure := failureOf(control, args); isFailure && (err == nil || hasStatus(err, http.StatusRequestTimeout)) {
		c.mu.Lock()
		defer c.mu.Unlock()
		caused.isOfTest = len(c.watches) > 0
		c.failures = append(c.failures, caused)
	}
}

// undoFailures undoes the failures that are due, newest first.
func (c *Cluster) undoFailures(isDue func(failure) bool) {
	c.mu.Lock()
	due := slices.DeleteFunc(slices.Clone(c.failures), func(f failure) bool { return !isDue(f) })
	c.failures = slices.DeleteFunc(c.failures, isDue)
	c.mu.Unlock()
	slices.Reverse(due)
	for _, f := range due {
		// A conflict means that the test has ended the failure itself, for example by killing the node.
		if err := c.Control(context.Background(), f.control, f.args, nil); err != nil && !hasStatus(err, http.StatusConflict) {
			warn("cannot undo a pause, an isolation or an expired certificate: %v", err)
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
