package klamm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A watch follows one test that uses a cluster.
type watch struct {
	t     testing.TB
	since time.Time
	// earlierWarnings are those that were waiting for a test when this one began.
	earlierWarnings []string

	mu       sync.Mutex
	failures error
	// report is taken when the test is over, and beforeReset when a test that has failed goes on to reset the cluster.
	report, beforeReset string
}

func (w *watch) isWithin(parent *watch) bool {
	return strings.HasPrefix(w.t.Name(), parent.t.Name()+"/")
}

// hasPassed needs the lock of w.
func (w *watch) hasPassed() bool { return !w.t.Failed() && !w.t.Skipped() && w.failures == nil }

// Watch is for a test that shares a cluster. When the test ends, the applications that it has started are stopped,
// its checks for absence are repeated, and its pauses, isolations and expired certificates are undone.
// A test that does not pass also ends its outage.
// It fails if an application has crashed unnoticed, a rule never applied, or a rule's control has failed.
// The rules of a test that does not pass are removed. The log of a failed test gets the report for the time since this call.
func (c *Cluster) Watch(t testing.TB) {
	t.Helper()
	c.watch(t, time.Now().Add(-time.Millisecond))
}

func (c *Cluster) watch(t testing.TB, since time.Time) {
	t.Helper()
	w := &watch{t: t, since: since}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watches = append(c.watches, w)
	w.earlierWarnings = slices.Clone(c.warnings)
	t.Cleanup(func() {
		t.Helper()
		c.mu.Lock()
		c.watches = slices.DeleteFunc(c.watches, func(other *watch) bool { return other == w })
		isLast := len(c.watches) == 0
		c.mu.Unlock()
		w.mu.Lock()
		defer w.mu.Unlock()
		c.settle(w, isLast)
		if t.Skipped() { // it cannot fail, so it leaves them to a later test
			c.mu.Lock()
			c.warnings = append(c.warnings, w.earlierWarnings...)
			c.mu.Unlock()
		}
		if isLast {
			c.takeFailures(func(f failure) bool { return f.owner != nil }) // a test that has passed leaves its outage
		}
		if w.failures != nil && !t.Skipped() {
			t.Error(w.failures)
		}
		if text := strings.TrimSpace(w.beforeReset + "\n\n" + w.report); text != "" && t.Failed() {
			t.Logf("what klamm saw\n%s", text)
		}
	})
}

// settle checks the rules and stops the applications of a test that is over, and takes the report if it has failed.
// Unless isLast, the rules and applications can belong to another test. The caller holds the lock of w.
func (c *Cluster) settle(w *watch, isLast bool) {
	takeReport := func() {
		if w.report == "" && (w.t.Failed() || w.failures != nil) {
			w.report = c.reportText(w.since)
		}
	}
	takeReport() // while the applications are still in their groups
	// A skipped test cannot fail, so it leaves the crash of a shared application to a later test, or to Close.
	if (isLast || c.isInnermost(w)) && !w.t.Skipped() {
		w.failures = errors.Join(w.failures, c.crashes())
		takeReport()
	}
	endWarnings := func() {
		if warned := c.takeWarnings(); w.hasPassed() {
			w.failures = warned
		}
		takeReport()
		isFailed := !w.hasPassed()
		c.undoFailures(func(f failure) bool { return f.owner == w && f.outlastsPassedTest && isFailed })
	}
	if !isLast {
		if c.isInnermost(w) {
			endWarnings()
		}
		return
	}
	kept, unused := c.check(c.take(func(r trackedRule) bool { return r.isOfTest }), !w.hasPassed())
	w.failures = errors.Join(w.failures, unused)
	takeReport()
	// First, because an application may wait for a paused node.
	isFailed := !w.hasPassed()
	c.undoFailures(func(f failure) bool { return f.owner != nil && (!f.outlastsPassedTest || isFailed) })
	w.failures = errors.Join(w.failures, c.stopApplications(func(a *Application) bool { return a.isOfTest }))
	c.endChecks(w.hasPassed())
	endWarnings()
	if w.failures != nil {
		_, _ = c.check(kept, true)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rules = append(c.rules, kept...) // a test that has passed may leave a rule for later tests
}

// isInnermost reports whether all other running tests are parents of this one.
func (c *Cluster) isInnermost(w *watch) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !slices.ContainsFunc(c.watches, func(other *watch) bool {
		return other != w && !w.isWithin(other)
	})
}

// beforeReset saves the reports of failed tests, which a reset or restore would empty.
// In a test's cleanup it also stops the test's applications, which would otherwise write to the fresh cluster.
func (c *Cluster) beforeReset() {
	c.mu.Lock()
	watches := slices.Clone(c.watches)
	c.mu.Unlock()
	for _, w := range watches {
		w.mu.Lock()
		if isOver(w.t) {
			c.settle(w, len(watches) == 1)
		} else if w.t.Failed() && w.beforeReset == "" {
			if text := c.reportText(w.since); text != "" {
				w.beforeReset = "before the reset, " + text
			}
		}
		w.mu.Unlock()
	}
	if len(watches) > 0 {
		c.warnOfReset(watches[len(watches)-1])
	}
}

// isOver reports whether a test is running its cleanup functions. Before Go 1.24, it cannot tell and returns false.
func isOver(t testing.TB) bool {
	test, ok := t.(interface{ Context() context.Context })
	return ok && test.Context().Err() != nil
}

func (c *Cluster) reportText(since time.Time) string {
	var report Report
	if err := c.ownReport(Args{"since": max(since.UnixMilli(), 0)}, controlTimeout, &report); err != nil {
		return err.Error()
	} else if report.Text == "" {
		return ""
	}
	return fmt.Sprintf("cluster %s\n%s", c.addresses().BootstrapServers, report.Text)
}
