package klamm

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

const failVariable = "KLAMM_FAIL_ON_WARNINGS"

// failsOnWarnings reads the option that makes a warning fail its test.
func failsOnWarnings() (bool, error) {
	switch value := os.Getenv(failVariable); strings.ToLower(strings.TrimSpace(value)) {
	case "1", "true":
		return true, nil
	case "", "0", "false":
		return false, nil
	default:
		return false, fmt.Errorf("klamm: %s must be 1, true, 0 or false, not %q", failVariable, value)
	}
}

// warn prints a warning about the installation, which fails no test.
func warn(format string, args ...any) { fmt.Fprintf(os.Stderr, "klamm: "+format+"\n", args...) }

// warn prints a warning about a test. If it must fail the test, it is kept for the test's end, because a caller can
// discard an error.
func (c *Cluster) warn(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	warn("%s", text)
	c.mu.Lock()
	defer c.mu.Unlock()
	kept := &c.warnings
	if w := c.owner(); w != nil && !w.hasEnded {
		kept = &w.warnings
	}
	if c.failsOnWarnings && !slices.Contains(*kept, text) {
		*kept = append(*kept, text)
	}
}

func (c *Cluster) warnOfAll(texts []string) {
	for _, text := range texts {
		c.warn("%s", text)
	}
}

// warnOfFailure prints and returns a failed check that the caller may discard.
func (c *Cluster) warnOfFailure(err error) error {
	if err != nil {
		c.warn("a check has failed, even if the test passes: %v", err)
	}
	return err
}

// takeWarnings empties a list of warnings, and returns the failure that they cause, or nil.
func (c *Cluster) takeWarnings(kept *[]string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	texts := *kept
	*kept = nil
	if len(texts) == 0 {
		return nil
	}
	return errors.New("klamm has warned, and warnings are set to fail tests:\n" + strings.Join(texts, "\n"))
}
