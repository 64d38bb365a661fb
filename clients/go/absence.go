package klamm

import (
	"bytes"
	"context"
	"slices"
	"time"
)

const recheckTimeout = 3 * time.Second

// trackAbsence remembers the topic of a check for absence, given the control's result. The cluster remembers the check.
func (c *Cluster) trackAbsence(control string, args Args, body []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isEmpty := control == "records" && string(bytes.TrimSpace(body)) == "[]"
	isCheck := (control == "wait" && args["max_records"] != nil) || isEmpty || args["checks_absence"] != nil
	if topic, _ := args["topic"].(string); isCheck && !slices.Contains(c.checkedTopics, topic) {
		c.checkedTopics = append(c.checkedTopics, topic)
	} else if control == "restore" {
		c.checkedTopics = nil // it repeats the checks itself, and drops them
	}
}

// endChecks repeats the checks for absence of a test that is over. Unless hasPassed, it only makes the cluster forget
// them, so that a later test gets no warning for them.
func (c *Cluster) endChecks(hasPassed bool) {
	c.mu.Lock()
	topics := c.checkedTopics
	c.checkedTopics = nil
	c.mu.Unlock()
	for _, topic := range topics {
		ctx, cancel := context.WithTimeout(context.Background(), 2*recheckTimeout) // a process that is frozen cannot time out
		_, warnings, err := c.post(ctx, "recheck", Args{"topic": topic, "forgets": !hasPassed, "timeout": duration(recheckTimeout)})
		cancel()
		if err != nil {
			return // the cluster has stopped, or has an outage
		} else if hasPassed {
			c.warnOfAll(warnings)
		}
	}
}
