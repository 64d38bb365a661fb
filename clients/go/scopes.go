package klamm

import (
	"context"
	"errors"
	"fmt"
	"maps"
)

// A scopeID names a test, or the calls outside tests, in the cluster. The cluster knows what the calls through a scope
// have caused and checked. 0 stands for a scope that could not begin.
type scopeID int

// The outcomes of a test.
const passed, failed, skipped = "passed", "failed", "skipped"

// An ending is what the cluster has found at the end of a scope. It has a report if the scope has failed.
type ending struct {
	Findings []struct {
		Text  string
		Stops bool
	}
	Report string
}

func (c *Cluster) beginScope(parent scopeID, kind string, fromStartup bool) scopeID {
	var begun struct{ Scope scopeID }
	args := Args{"scope": parent, "kind": kind, "from_startup": fromStartup}
	if _, err := c.send(context.Background(), "begin_scope", args, controlTimeout, &begun); err != nil {
		c.warnOfLostScope(err)
	}
	return begun.Scope
}

// warnOfLostScope is for a scope that cannot begin or end. The test may have killed the cluster on purpose, so silence
// only gets a warning if there were rules.
func (c *Cluster) warnOfLostScope(err error) {
	if refusal := (*ControlError)(nil); c.hasRules.Swap(false) || errors.As(err, &refusal) {
		c.warn("cannot check the end of a test: %v", err)
	}
}

func (c *Cluster) endScope(scope scopeID, outcome string, options Args) (ended ending) {
	if scope == 0 || c.isGone.Load() || c.lostScope.Load() == int64(scope) {
		return ended
	}
	args, timeout := Args{"scope": scope, "outcome": outcome}, controlTimeout
	maps.Copy(args, options)
	if outcome != passed { // it starts the test's stopped nodes
		timeout = longTimeouts["end_outage"]
	}
	if _, err := c.send(context.Background(), "end_scope", args, timeout, &ended); err != nil {
		ended.Report = err.Error()
		c.lostScope.Store(int64(scope))
		c.warnOfLostScope(err)
	}
	return ended
}

// show prints the findings that only warn, and returns the others.
func (c *Cluster) show(ended ending) (failures error) {
	for _, finding := range ended.Findings {
		if finding.Stops {
			failures = errors.Join(failures, errors.New(finding.Text))
		} else {
			c.warn("%s", finding.Text)
		}
	}
	return failures
}

// currentScope returns the scope that a call belongs to.
func (c *Cluster) currentScope() scopeID {
	c.mu.Lock()
	w, isInTest := c.owner(), len(c.watches) > 0
	c.mu.Unlock()
	if w != nil {
		return w.scope
	} else if !isInTest {
		return c.scope
	}
	c.overlapMu.Lock()
	defer c.overlapMu.Unlock()
	if c.overlap == 0 {
		c.overlap = c.beginScope(c.scope, "run", false)
	}
	return c.overlap
}

func (c *Cluster) takeOverlap() (overlap scopeID) {
	c.overlapMu.Lock()
	defer c.overlapMu.Unlock()
	overlap, c.overlap = c.overlap, 0
	return overlap
}

func (c *Cluster) titled(report string) string {
	if report == "" {
		return ""
	}
	return fmt.Sprintf("cluster %s\n%s", c.addresses().BootstrapServers, report)
}
