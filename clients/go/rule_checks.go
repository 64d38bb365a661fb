package klamm

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"
)

// A trackedRule is a fault rule that was added through a Cluster, and that must have applied when its test ends.
type trackedRule struct {
	id       FaultID
	isOfTest bool
	isByName bool // it was added with Control
	// isInspected says that the test has read the hits of a rule from Control, and so may expect none.
	isInspected bool
}

func anyRule(trackedRule) bool { return true }

// observe reads the result of a control for new rules, and for the hits that the test has seen.
func (c *Cluster) observe(control string, body []byte) {
	var result struct {
		ID            FaultID
		Rules, Faults []RuleState
	}
	if !slices.Contains([]string{"fault", "wait", "clear", "report"}, control) || json.Unmarshal(body, &result) != nil {
		return
	}
	if control == "fault" {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.rules = append(c.rules, trackedRule{id: result.ID, isOfTest: len(c.watches) > 0, isByName: true})
		return
	}
	for _, state := range slices.Concat(result.Rules, result.Faults, []RuleState{{ID: result.ID}}) {
		c.update(state.ID, func(r *trackedRule) { r.isInspected = r.isByName })
	}
}

func (c *Cluster) update(id FaultID, change func(*trackedRule)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index := c.indexOf(id); index >= 0 {
		change(&c.rules[index])
	}
}

// indexOf returns -1 for a rule that is not tracked. The caller holds the lock.
func (c *Cluster) indexOf(id FaultID) int {
	return slices.IndexFunc(c.rules, func(r trackedRule) bool { return r.id == id })
}

// adoptRules tracks the rules that the controls of some rules have added. They are due together with those.
func (c *Cluster) adoptRules(isChosen func(trackedRule) bool) {
	c.mu.Lock()
	hasRules := slices.ContainsFunc(c.rules, isChosen)
	c.mu.Unlock()
	var report Report
	if !hasRules {
		return
	} else if err := c.ownReport(nil, 0, &report); err != nil {
		return // check warns if the cluster does not respond
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, state := range report.Faults {
		if parent := c.indexOf(state.AddedBy); parent >= 0 && c.indexOf(state.ID) < 0 {
			c.rules = append(c.rules, trackedRule{id: state.ID, isOfTest: c.rules[parent].isOfTest})
		}
	}
}

// ownReport gets a report for klamm itself. The test does not see the hits in it.
func (c *Cluster) ownReport(args Args, timeout time.Duration, result any) error {
	_, err := c.send(context.WithValue(context.Background(), isOwnKey{}, true), "report", args, timeout, result)
	return err
}

type isOwnKey struct{}

// take returns the rules that are due, and stops tracking them.
func (c *Cluster) take(isDue func(trackedRule) bool) []trackedRule {
	c.adoptRules(isDue)
	c.mu.Lock()
	defer c.mu.Unlock()
	due := slices.DeleteFunc(slices.Clone(c.rules), func(r trackedRule) bool { return !isDue(r) })
	c.rules = slices.DeleteFunc(c.rules, isDue)
	return due
}

// check returns an error for the rules that never applied, or whose control has failed. It removes those, and with
// removesAll the others too, so that they cannot affect a later test. It returns the rules that stay.
func (c *Cluster) check(rules []trackedRule, removesAll bool) (kept []trackedRule, failures error) {
	ctx := context.Background()
	for _, r := range rules {
		state, err := c.WaitForFault(ctx, r.id, 0)
		isMissed := state.Hits+state.HitsBeforeReset == 0 && !state.IsOptional
		switch {
		case err != nil: // the test may have killed the cluster on purpose
			c.warn("cannot check whether fault %d has applied: %v", r.id, err)
			continue
		case isMissed && r.isInspected:
			c.warn("%s. If that is intended, make the rule optional", state.Text)
		case isMissed || state.Failure != "":
			failures = errors.Join(failures, errors.New(state.Text))
		case !removesAll:
			kept = append(kept, trackedRule{id: r.id})
			continue
		}
		_, _ = c.Clear(ctx, r.id)
	}
	return kept, failures
}
