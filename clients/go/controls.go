package klamm

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"time"
)

const (
	controlTimeout = 10 * time.Second
	resetTimeout   = 30 * time.Second
	responseTime   = 30 * time.Second // after a control's timeout
)

// AnyBroker lets klamm choose the broker to which something moves.
const AnyBroker = -1

// Args are the arguments of a control, with the names of the control port.
type Args map[string]any

// Control runs a control by its name, and decodes its result as JSON into result, unless that is nil.
//
// Each control returns when its effect holds on all running nodes. Its timeout is the deadline of the context,
// or else 10 s, and 30 s for a reset. It then returns a [ControlError] with what it saw.
func (c *Cluster) Control(ctx context.Context, name string, args Args, result any) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("klamm: %s: %w", name, err)
	}
	timeout := controlTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(deadline), 0).Round(time.Millisecond)
	} else if name == "reset" {
		timeout = resetTimeout
	}
	all := Args{"timeout": timeout.Seconds()}
	maps.Copy(all, args)
	// The request outlives the deadline, because its response explains the timeout.
	longer, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout+responseTime)
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})()
	err := c.post(longer, name, all, result)
	if failure := (*url.Error)(nil); errors.As(err, &failure) {
		return fmt.Errorf("klamm: %s got no response: %w", name, failure.Err) // the URL has a secret
	}
	return err
}

func (c *Cluster) post(ctx context.Context, name string, args Args, result any) error {
	body, err := json.Marshal(args)
	if err != nil {
		return err
	}
	address := c.ready.Control + "/control/" + url.PathEscape(name)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		failure := &ControlError{Status: response.StatusCode, Message: response.Status}
		_ = json.NewDecoder(response.Body).Decode(failure)
		return failure
	}
	if result == nil {
		return nil
	}
	return json.NewDecoder(response.Body).Decode(result)
}

func call[R any](ctx context.Context, c *Cluster, name string, args Args) (R, error) {
	var result R
	err := c.Control(ctx, name, args, &result)
	return result, err
}

// unless returns nil, which stands for the default of an argument, if value is unset.
func unless[T comparable](value, unset T) any {
	if value == unset {
		return nil
	}
	return value
}

// Reset returns to the state after the start. Clients can stay connected.
func (c *Cluster) Reset(ctx context.Context) error {
	return c.Control(ctx, "reset", nil, nil)
}

// ResetKeeping is Reset, but keeps some of "users", "acls", "quotas" and "settings" as they are now.
func (c *Cluster) ResetKeeping(ctx context.Context, kept ...string) error {
	return c.Control(ctx, "reset", Args{"keep": kept}, nil)
}

// CreateTopic returns when the topic accepts records.
func (c *Cluster) CreateTopic(ctx context.Context, topic string, options TopicOptions) error {
	return c.Control(ctx, "create_topic", Args{
		"topic": topic, "partitions": unless(options.Partitions, 0),
		"replication_factor": unless(options.ReplicationFactor, 0), "config": options.Config,
	}, nil)
}

// WaitForGroup waits until a group is stable with so many members, and reads all its partitions.
func (c *Cluster) WaitForGroup(ctx context.Context, group string, members int) (Group, error) {
	return call[Group](ctx, c, "wait", Args{"group": group, "members": members})
}

// WaitForGroupOnTopic is WaitForGroup for the partitions of one topic, if the members pause others.
func (c *Cluster) WaitForGroupOnTopic(ctx context.Context, group, topic string, members int) (Group, error) {
	return call[Group](ctx, c, "wait", Args{"group": group, "topic": topic, "members": members})
}

// WaitForLag waits until at most so many committed records follow the offsets of a group.
func (c *Cluster) WaitForLag(ctx context.Context, group string, lag int) error {
	return c.Control(ctx, "wait", Args{"group": group, "lag": lag}, nil)
}

// WaitForTopicLag is WaitForLag for one topic.
func (c *Cluster) WaitForTopicLag(ctx context.Context, group, topic string, lag int) error {
	return c.Control(ctx, "wait", Args{"group": group, "topic": topic, "lag": lag}, nil)
}

// WaitForRecords waits until a topic has at least so many committed records.
func (c *Cluster) WaitForRecords(ctx context.Context, topic string, records int) error {
	return c.Control(ctx, "wait", Args{"topic": topic, "records": records}, nil)
}

// WaitForFault waits until a rule has applied at least so often. With 0 it returns the state at once.
func (c *Cluster) WaitForFault(ctx context.Context, id FaultID, hits int) (RuleState, error) {
	return call[RuleState](ctx, c, "wait", Args{"fault": id, "hits": hits})
}

// Records returns the committed records of a topic, by partition and offset.
func (c *Cluster) Records(ctx context.Context, topic string) ([]Record, error) {
	return call[[]Record](ctx, c, "records", Args{"topic": topic})
}

// PartitionRecords is Records for one partition.
func (c *Cluster) PartitionRecords(ctx context.Context, topic string, partition int) ([]Record, error) {
	return call[[]Record](ctx, c, "records", Args{"topic": topic, "partition": partition})
}

// DecodedRecords is Records with the schemas of the cluster's registry.
func (c *Cluster) DecodedRecords(ctx context.Context, topic string) ([]DecodedRecord, error) {
	return call[[]DecodedRecord](ctx, c, "records", Args{"topic": topic, "decode": true})
}

// Events returns what has happened in a group, or in all for "", oldest first.
func (c *Cluster) Events(ctx context.Context, group string) ([]Event, error) {
	return call[[]Event](ctx, c, "events", Args{"group": unless(group, "")})
}

// Report returns what the brokers have seen since a time, or since the last reset if that is later.
func (c *Cluster) Report(ctx context.Context, since time.Time) (Report, error) {
	return call[Report](ctx, c, "report", Args{"since": max(since.UnixMilli(), 0)})
}

// Fault adds a rule. If it never applies and is not optional, the test or [Cluster.Close] fails.
func (c *Cluster) Fault(ctx context.Context, rule Rule) (FaultID, error) {
	keys, err := json.Marshal(rule)
	if err != nil {
		return 0, err
	}
	args := Args{"ms": unless(float64(rule.Delay)/float64(time.Millisecond), 0)}
	decoder := json.NewDecoder(bytes.NewReader(keys))
	decoder.UseNumber()
	if err := decoder.Decode(&args); err != nil {
		return 0, err
	}
	result, err := call[RuleState](ctx, c, "fault", args)
	if err == nil {
		c.added(result.ID)
	}
	return result.ID, err
}

// Clear removes a rule, releases what it holds, and returns its hits.
func (c *Cluster) Clear(ctx context.Context, id FaultID) (hits int, err error) {
	result, err := call[RuleState](ctx, c, "clear", Args{"id": id})
	return result.Hits, err
}

// ClearAll removes all rules, and releases what they hold.
func (c *Cluster) ClearAll(ctx context.Context) error {
	return c.Control(ctx, "clear", nil, nil)
}

// Expel ends the sessions of the members whose client id matches a pattern, such as "*", and returns them.
func (c *Cluster) Expel(ctx context.Context, group, clientID string) ([]Member, error) {
	result, err := call[Group](ctx, c, "expel", Args{"group": group, "client_id": clientID})
	return result.Members, err
}

// Rebalance returns when the group is stable again.
func (c *Cluster) Rebalance(ctx context.Context, group string) (epoch int, err error) {
	result, err := call[Group](ctx, c, "rebalance", Args{"group": group})
	return result.Epoch, err
}

// Compact compacts all records that a topic has now.
func (c *Cluster) Compact(ctx context.Context, topic string) (removedRecords int, err error) {
	result, err := call[map[string]int](ctx, c, "compact", Args{"topic": topic})
	return result["removed_records"], err
}

// MoveLeader makes a broker, or [AnyBroker], the leader of a partition.
func (c *Cluster) MoveLeader(ctx context.Context, topic string, partition, to int) (leader int, err error) {
	return c.move(ctx, Args{"topic": topic, "partition": partition}, to)
}

// MoveGroup makes a broker, or [AnyBroker], the coordinator of a group.
func (c *Cluster) MoveGroup(ctx context.Context, group string, to int) (coordinator int, err error) {
	return c.move(ctx, Args{"group": group}, to)
}

// MoveTransactions makes a broker, or [AnyBroker], the coordinator of a transactional id.
func (c *Cluster) MoveTransactions(ctx context.Context, transactionalID string, to int) (coordinator int, err error) {
	return c.move(ctx, Args{"transactional_id": transactionalID}, to)
}

func (c *Cluster) move(ctx context.Context, args Args, to int) (int, error) {
	args["to"] = unless(to, AnyBroker)
	result, err := call[struct{ Leader int }](ctx, c, "move", args)
	return result.Leader, err
}

// KillNode ends a node as a crash does.
func (c *Cluster) KillNode(ctx context.Context, id int) error { return c.node(ctx, id, "kill") }

// StopNode ends a node cleanly.
func (c *Cluster) StopNode(ctx context.Context, id int) error { return c.node(ctx, id, "stop") }

// StartNode starts a node again.
func (c *Cluster) StartNode(ctx context.Context, id int) error { return c.node(ctx, id, "start") }

// RestartNode stops and starts a node.
func (c *Cluster) RestartNode(ctx context.Context, id int) error { return c.node(ctx, id, "restart") }

func (c *Cluster) node(ctx context.Context, id int, do string) error {
	return c.Control(ctx, "node", Args{"id": id, "do": do}, nil)
}

// Advance makes all that exists now older. Members that are alive stay in their groups.
func (c *Cluster) Advance(ctx context.Context, by time.Duration) (Aged, error) {
	return call[Aged](ctx, c, "advance", Args{"by": by.Seconds()})
}

// Snapshot remembers the state of the cluster.
func (c *Cluster) Snapshot(ctx context.Context) (SnapshotID, error) {
	result, err := call[struct{ ID SnapshotID }](ctx, c, "snapshot", nil)
	return result.ID, err
}

// Restore returns to a snapshot.
func (c *Cluster) Restore(ctx context.Context, id SnapshotID) error {
	return c.Control(ctx, "restore", Args{"id": id}, nil)
}
