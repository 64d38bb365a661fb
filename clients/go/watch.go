package klamm

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A watch follows one test that uses a cluster.
type watch struct {
	t        testing.TB
	scope    scopeID
	warnings []string // those that have yet to fail it; guarded by the cluster's lock, like hasEnded
	hasEnded bool

	mu       sync.Mutex
	failures error
	// report is taken when the test is over, and beforeReset when a test that has failed goes on to reset the cluster.
	report, beforeReset string
}

// isWithin reports whether the test is the other one, or one of its subtests.
func (w *watch) isWithin(other *watch) bool {
	return w == other || strings.HasPrefix(w.t.Name(), other.t.Name()+"/")
}

// outcome needs the lock of w.
func (w *watch) outcome() string {
	if w.t.Skipped() && !w.t.Failed() {
		return skipped
	} else if w.t.Failed() || w.failures != nil {
		return failed
	}
	return passed
}

// Watch is for a test that shares a cluster. When the test ends, the applications that it has started are stopped,
// its checks for absence are repeated, and its pauses, isolations and expired certificates are undone.
// A test that does not pass also ends its outage.
// It fails if an application has crashed unnoticed, a rule never applied, or a rule's control has failed.
// The rules of a test that does not pass are removed. The log of a failed test gets the report for the time since this call.
//
// Watch returns a Cluster whose calls belong to this test, even if others run in parallel. Calls through the original
// belong to the only running test, or else to the test that ends last.
//
//	cluster := shared.Watch(t)
func (c *Cluster) Watch(t testing.TB) *Cluster {
	t.Helper()
	return c.watch(t, false)
}

func (c *Cluster) watch(t testing.TB, fromStartup bool) *Cluster {
	t.Helper()
	w, parent := &watch{t: t}, c.scope
	c.mu.Lock()
	for _, other := range c.watches { // a parent test comes before its subtests
		if w.isWithin(other) {
			parent = other.scope
		}
	}
	c.mu.Unlock()
	w.scope = c.beginScope(parent, "test", fromStartup)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watches = append(c.watches, w)
	own := &Cluster{clusterState: c.clusterState, test: w}
	t.Cleanup(func() {
		t.Helper()
		c.mu.Lock()
		c.watches = slices.DeleteFunc(c.watches, func(other *watch) bool { return other == w })
		isLast := len(c.watches) == 0
		c.mu.Unlock()
		w.mu.Lock()
		defer w.mu.Unlock()
		own.settle(isLast)
		if w.failures != nil && !t.Skipped() {
			t.Error(w.failures)
		}
		if text := strings.TrimSpace(w.beforeReset + "\n\n" + c.titled(w.report)); text != "" && t.Failed() {
			t.Logf("what klamm saw\n%s", text)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		w.hasEnded = true
	})
	return own
}

// owner returns the test that a call belongs to, or nil if there is none or it may be any of several.
// The caller holds the lock.
func (c *Cluster) owner() *watch {
	if c.test != nil {
		return c.test
	} else if last := len(c.watches) - 1; last >= 0 && c.isInnermost(c.watches[last]) {
		return c.watches[last]
	}
	return nil
}

// isInnermost reports whether all other running tests are parents of this one. The caller holds the lock.
func (c *Cluster) isInnermost(w *watch) bool {
	return !slices.ContainsFunc(c.watches, func(other *watch) bool { return !w.isWithin(other) })
}

// settle ends the scope and the applications of c's test, which is over. The last test also gets what may belong to
// any test. The caller holds the lock of the test.
func (c *Cluster) settle(isLast bool) {
	w := c.test
	scopes := []scopeID{w.scope}
	if isLast {
		scopes = append(scopes, c.takeOverlap())
	}
	end := func(keepOpen bool) {
		for _, scope := range scopes {
			ended := c.endScope(scope, w.outcome(), Args{"keep_rules": true, "keep_open": keepOpen})
			w.failures, w.report = errors.Join(w.failures, c.show(ended)), cmp.Or(w.report, ended.Report)
		}
	}
	c.mu.Lock()
	takesShared := c.isInnermost(w) && !w.t.Skipped() // a skipped test cannot fail, so it leaves that to a later one
	c.mu.Unlock()
	// Even beside the last test, another one may still be ending, or may begin meanwhile.
	isOwnerless := func(a *Application) bool { return a.cluster.test == nil || a.cluster.test.hasEnded }
	isOwn := func(a *Application) bool { return a.cluster.test == w || (isLast && a.isOfTest && isOwnerless(a)) }
	w.failures = errors.Join(w.failures, c.crashes(func(a *Application) bool {
		return isOwn(a) || (takesShared && (isOwnerless(a) || a.concerns(w)))
	}))
	end(true) // first, because an application may wait for a paused node
	w.failures = errors.Join(w.failures, c.stopApplications(isOwn))
	outcome := w.outcome()
	end(false)
	if takesShared {
		c.mu.Lock()
		w.warnings, c.warnings = append(c.warnings, w.warnings...), nil
		c.mu.Unlock()
	}
	if warned := c.takeWarnings(&w.warnings); w.outcome() == passed {
		w.failures = warned
	}
	if w.outcome() != outcome {
		end(false)
	}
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
			(&Cluster{clusterState: c.clusterState, test: w}).settle(len(watches) == 1)
		} else if w.t.Failed() && w.beforeReset == "" {
			var report Report
			_, _ = c.send(context.Background(), "report_scope", Args{"scope": w.scope}, controlTimeout, &report)
			if report.Text != "" {
				w.beforeReset = "before the reset, " + c.titled(report.Text)
			}
		}
		w.mu.Unlock()
	}
}

// isOver reports whether a test is running its cleanup functions. Before Go 1.24, it cannot tell and returns false.
func isOver(t testing.TB) bool {
	test, ok := t.(interface{ Context() context.Context })
	return ok && test.Context().Err() != nil
}
