package klamm

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	controlTimeout = 10 * time.Second
	responseTime   = 30 * time.Second // after a control's timeout
)

// longTimeouts has the controls whose default is not controlTimeout.
var longTimeouts = map[string]time.Duration{"reset": 30 * time.Second, "create_topic": 30 * time.Second, "end_outage": 120 * time.Second, "restore": 120 * time.Second}

// AnyBroker lets klamm choose the broker to which something moves.
const AnyBroker = -1

// AllPartitions stands for every partition of a topic.
const AllPartitions = -1

// Args are the arguments of a control, with the names of the control port.
type Args map[string]any

// A duration is sent with its unit, because klamm suspects that a large bare number was meant as milliseconds.
type duration time.Duration

func (d duration) MarshalJSON() ([]byte, error) {
	return json.Marshal(fmt.Sprintf("%dms", time.Duration(d).Round(time.Millisecond).Milliseconds()))
}

// Control runs a control by its name, and decodes its result as JSON into result, unless that is nil.
//
// Each control returns when its effect holds on all running nodes. Its timeout is the deadline of the context,
// or else 10 s, but 30 s for "reset" and "create_topic", and 2 minutes for "end_outage" and "restore".
// It then returns a [ControlError] with what it saw.
// A control that waits returns at once if an [Application] crashes.
func (c *Cluster) Control(ctx context.Context, name string, args Args, result any) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("klamm: %s: %w", name, err)
	}
	if name == "reset" || name == "restore" {
		c.beforeReset()
	}
	send := func(ctx context.Context) error {
		warnings, err := c.send(ctx, name, args, timeoutOf(ctx, name), result)
		c.warnOfAll(warnings)
		return err
	}
	if isWait(name, args) {
		return c.guard(ctx, send)
	}
	return send(ctx)
}

// isWait reports whether a control waits for the application. With 0 hits, "wait" only reads the state of a rule.
func isWait(name string, args Args) bool {
	if name == "records" {
		return args["where"] != nil || (args["count"] != nil && fmt.Sprint(args["count"]) != "0")
	}
	return name == "expect" || name == "wait" && fmt.Sprint(args["hits"]) != "0"
}

func timeoutOf(ctx context.Context, control string) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return max(time.Until(deadline), 0).Round(time.Millisecond)
	}
	return cmp.Or(longTimeouts[control], controlTimeout)
}

// send runs a control, and returns its warnings.
func (c *Cluster) send(ctx context.Context, name string, args Args, timeout time.Duration, result any) ([]string, error) {
	all := Args{"timeout": duration(timeout)}
	maps.Copy(all, args)
	if all["scope"] == nil {
		all["scope"] = c.currentScope()
	}
	// The request outlives the deadline, because its response explains the timeout.
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	// A timeout among the arguments can have units, which only klamm reads. It applies unless there is a deadline.
	// klamm adds "during" to the timeout, but a deadline includes it.
	held, isTyped := args["during"].(duration)
	during := time.Duration(held)
	_, hasDeadline := ctx.Deadline()
	if hasDeadline && during > timeout {
		return nil, fmt.Errorf("klamm: the context ends before the check for %v does: %w", during, context.DeadlineExceeded)
	} else if hasDeadline && args["timeout"] == nil {
		all["timeout"] = duration(timeout - during)
	}
	if hasDeadline || (args["timeout"] == nil && (isTyped || args["during"] == nil)) {
		longer, cancel = context.WithTimeout(longer, timeout+during+responseTime)
		defer cancel()
	}
	defer context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})()
	body, warnings, err := c.post(longer, name, all)
	if failure := (*url.Error)(nil); errors.As(err, &failure) {
		return nil, fmt.Errorf("klamm: %s got no response: %w", name, failure.Err) // the URL has a secret
	} else if err != nil {
		return nil, err
	}
	if name == "fault" || name == "expect" {
		c.hasRules.Store(true)
	} else if name == "node" {
		c.followRelocation(body)
	}
	if result == nil {
		return warnings, nil
	}
	return warnings, json.Unmarshal(body, result)
}

func (c *Cluster) post(ctx context.Context, name string, args Args) (body []byte, warnings []string, err error) {
	if body, err = json.Marshal(args); err != nil {
		return nil, nil, err
	}
	address := c.ready.Control + "/control/" + url.PathEscape(name)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	response, err := c.client.Do(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		failure := &ControlError{Status: response.StatusCode, Message: response.Status}
		_ = json.NewDecoder(response.Body).Decode(failure)
		return nil, nil, failure
	}
	_ = json.Unmarshal([]byte(response.Header.Get("Klamm-Warnings")), &warnings) // most responses have none
	body, err = io.ReadAll(response.Body)
	return body, warnings, err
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

// ResetKeepingTopics is ResetKeeping, but only empties the topics that are not declared, such as those that the
// application has created at its startup. They keep their partitions and settings.
func (c *Cluster) ResetKeepingTopics(ctx context.Context, alsoKept ...string) error {
	return c.Control(ctx, "reset", Args{"keep_topics": true, "keep": alsoKept}, nil)
}

// CreateTopic returns when the topic accepts records.
func (c *Cluster) CreateTopic(ctx context.Context, topic string, options TopicOptions) error {
	return c.Control(ctx, "create_topic", Args{
		"topic": topic, "partitions": unless(options.Partitions, 0),
		"replication_factor": unless(options.ReplicationFactor, 0), "config": options.Config,
	}, nil)
}

// AddPartitions adds partitions to a topic until it has total, and returns when they accept records.
func (c *Cluster) AddPartitions(ctx context.Context, topic string, total int) error {
	return c.Control(ctx, "add_partitions", Args{"topic": topic, "total": total}, nil)
}

// DeleteTopic deletes a topic with its records.
func (c *Cluster) DeleteTopic(ctx context.Context, topic string) error {
	return c.Control(ctx, "delete_topic", Args{"topic": topic}, nil)
}

// DeleteRecords deletes all records of a partition, or of [AllPartitions], as retention does.
// It returns where the partitions begin now.
func (c *Cluster) DeleteRecords(ctx context.Context, topic string, partition int) ([]LogStart, error) {
	result, err := call[logStarts](ctx, c, "delete_records", Args{"topic": topic, "partition": unless(partition, AllPartitions)})
	return result.Partitions, err
}

// DeleteRecordsBefore is DeleteRecords, but keeps the records from an offset on.
func (c *Cluster) DeleteRecordsBefore(ctx context.Context, topic string, partition int, offset int64) ([]LogStart, error) {
	result, err := call[logStarts](ctx, c, "delete_records", Args{
		"topic": topic, "partition": unless(partition, AllPartitions), "before": offset,
	})
	return result.Partitions, err
}

// EndTransaction commits or aborts an open transaction, such as one of [Cluster.ProduceWith] or of a killed application.
func (c *Cluster) EndTransaction(ctx context.Context, transactionalID string, commit bool) error {
	return c.Control(ctx, "end_transaction", Args{"transactional_id": transactionalID, "commit": commit}, nil)
}

// Seek sets the committed offsets of a group that has no members, in one topic, or for "" in all of the group's topics.
func (c *Cluster) Seek(ctx context.Context, group, topic string, to Position) (GroupOffsets, error) {
	return c.SeekPartition(ctx, group, topic, AllPartitions, to)
}

// SeekPartition is Seek for one partition.
func (c *Cluster) SeekPartition(ctx context.Context, group, topic string, partition int, to Position) (GroupOffsets, error) {
	return c.SeekWith(ctx, group, topic, partition, to, SeekOptions{})
}

// SeekWith is Seek for one partition or [AllPartitions], with options.
func (c *Cluster) SeekWith(ctx context.Context, group, topic string, partition int, to Position, options SeekOptions) (GroupOffsets, error) {
	return call[GroupOffsets](ctx, c, "seek", Args{
		"group": group, "topic": unless(topic, ""), "partition": unless(partition, AllPartitions), "to": to,
		"type": unless(options.Type, ""),
	})
}

// Offsets returns a group's committed offsets and lag in one topic, or for "" in all topics that it reads.
func (c *Cluster) Offsets(ctx context.Context, group, topic string) (GroupOffsets, error) {
	return call[GroupOffsets](ctx, c, "offsets", Args{"group": group, "topic": unless(topic, "")})
}

// Settlements returns which records a share group has accepted, rejected or dropped since the last reset,
// in one topic, or for "" in all.
func (c *Cluster) Settlements(ctx context.Context, group, topic string) (Settlements, error) {
	return call[Settlements](ctx, c, "settlements", Args{"group": group, "topic": unless(topic, "")})
}

// Requests returns what clients have sent since the last reset, and what they got back, oldest first.
func (c *Cluster) Requests(ctx context.Context, query RequestQuery) (RequestLog, error) {
	return c.RequestsWith(ctx, query, 0)
}

// RequestsWith is Requests with a choice of what happens if the list is incomplete.
func (c *Cluster) RequestsWith(ctx context.Context, query RequestQuery, complete Completeness) (RequestLog, error) {
	return call[RequestLog](ctx, c, "requests", Args{
		"api": unless(query.API, ""), "topic": unless(query.Topic, ""), "group": unless(query.Group, ""),
		"client_id": unless(query.ClientID, ""), "node": unless(query.Node, 0), "since": millis(query.Since),
		"complete": complete.argument(),
	})
}

// WaitForGroup waits until a group is stable with so many members, and reads all its partitions.
func (c *Cluster) WaitForGroup(ctx context.Context, group string, members int) (Group, error) {
	return call[Group](ctx, c, "wait", Args{"group": group, "members": members})
}

// GroupWaitOptions relax what [Cluster.WaitForGroupWith] requires.
type GroupWaitOptions struct {
	// DisconnectedOK also counts members that are not connected, such as one that the test has killed.
	DisconnectedOK bool
	// MissingOK accepts a group that has never existed as having 0 members.
	MissingOK bool
}

// WaitForGroupWith is WaitForGroup with options.
func (c *Cluster) WaitForGroupWith(ctx context.Context, group string, members int, options GroupWaitOptions) (Group, error) {
	return call[Group](ctx, c, "wait", Args{
		"group": group, "members": members, "disconnected_ok": options.DisconnectedOK, "missing_ok": options.MissingOK,
	})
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

// WaitForPartitionLag is WaitForLag for one partition.
func (c *Cluster) WaitForPartitionLag(ctx context.Context, group, topic string, partition, lag int) error {
	return c.Control(ctx, "wait", Args{"group": group, "topic": topic, "partition": partition, "lag": lag}, nil)
}

// WaitForRecords waits until a topic has at least so many committed records.
func (c *Cluster) WaitForRecords(ctx context.Context, topic string, records int) error {
	return c.Control(ctx, "wait", Args{"topic": topic, "records": records}, nil)
}

// WaitForPartitionRecords is WaitForRecords for one partition.
func (c *Cluster) WaitForPartitionRecords(ctx context.Context, topic string, partition, records int) error {
	return c.Control(ctx, "wait", Args{"topic": topic, "partition": partition, "records": records}, nil)
}

// CheckMaxRecords returns an error if a topic has more committed records. A topic that does not exist has none.
func (c *Cluster) CheckMaxRecords(ctx context.Context, topic string, records int) error {
	return c.Control(ctx, "wait", Args{"topic": topic, "max_records": records}, nil)
}

// CheckMaxRecordsDuring is CheckMaxRecords, but keeps checking for a time, for an application that may write later.
// If the context has a deadline, it must allow for that time.
func (c *Cluster) CheckMaxRecordsDuring(ctx context.Context, topic string, records int, during time.Duration) error {
	return c.Control(ctx, "wait", Args{"topic": topic, "max_records": records, "during": duration(during)}, nil)
}

// Recheck checks again that no record has come after Expect or CheckMaxRecords, in one topic or for "" in all.
// The end of a test does this too.
func (c *Cluster) Recheck(ctx context.Context, topic string) (Rechecked, error) {
	return call[Rechecked](ctx, c, "recheck", Args{"topic": unless(topic, "")})
}

// WaitForInSync waits until all replicas of one topic, or for "" of all topics, are in sync.
func (c *Cluster) WaitForInSync(ctx context.Context, topic string) error {
	return c.Control(ctx, "wait", Args{"in_sync": true, "topic": unless(topic, "")}, nil)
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

// Report explains a failed test. It omits what happened before a time; only its timeline goes back beyond a reset.
func (c *Cluster) Report(ctx context.Context, since time.Time) (Report, error) {
	return call[Report](ctx, c, "report", Args{"since": max(since.UnixMilli(), 0)})
}

// Note adds a line to the report's timeline.
func (c *Cluster) Note(ctx context.Context, text string) error {
	return c.NoteWith(ctx, text, NoteOptions{})
}

// NoteWith is Note with options.
func (c *Cluster) NoteWith(ctx context.Context, text string, options NoteOptions) error {
	return c.Control(ctx, "note", Args{"text": text, "is_cause": options.IsCause, "topic": unless(options.Topic, "")}, nil)
}

// An applicationNote is a timeline line about an application. The cluster chooses the line of output to quote.
type applicationNote struct {
	text, output      string
	isCause, hasEnded bool
}

// noteApplication ignores errors, because the cluster may have stopped.
func (c *Cluster) noteApplication(n applicationNote) {
	ctx := context.Background()
	text, output := strings.ToValidUTF8(n.text, "\uFFFD"), strings.ToValidUTF8(n.output, "\uFFFD")
	_ = c.Control(ctx, "note", Args{"text": text, "is_cause": n.isCause, "output": unless(output, ""), "has_ended": unless(n.hasEnded, false)}, nil)
}

// groupLeftUnasked returns a group that a consumer of the application has left unasked since that time, or "".
// It ignores errors, because Apache Kafka and a cluster that is down cannot tell.
func (c *Cluster) groupLeftUnasked(sinceMs int64, timeout time.Duration) string {
	var events []Event
	ctx := context.Background()
	_, _ = c.send(ctx, "events", Args{"unasked_since": max(sinceMs, c.lastStopMs.Load())}, timeout, &events)
	if len(events) == 0 {
		return ""
	}
	return events[0].Group
}

// redact has the cluster hide the secrets in a command's name or output.
func (c *Cluster) redact(output string) (string, error) {
	ctx, text := context.Background(), strings.ToValidUTF8(output, "\uFFFD")
	entry, err := call[struct{ Text string }](ctx, c, "note", Args{"text": text, "is_recorded": false})
	return entry.Text, err
}

// Fault adds a rule. The test or [Cluster.Close] fails if the rule never applies and is not optional,
// or if its control fails.
func (c *Cluster) Fault(ctx context.Context, rule Rule) (FaultID, error) {
	args, err := rule.args()
	if err != nil {
		return 0, err
	}
	args["has_handle"] = true
	result, err := call[RuleState](ctx, c, "fault", args)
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

// KillNode stops a node abruptly, as in a crash.
func (c *Cluster) KillNode(ctx context.Context, id int) error { return c.node(ctx, id, "kill") }

// StopNode shuts a node down cleanly.
func (c *Cluster) StopNode(ctx context.Context, id int) error { return c.node(ctx, id, "stop") }

// StartNode starts a node again.
func (c *Cluster) StartNode(ctx context.Context, id int) error { return c.node(ctx, id, "start") }

// RestartNode stops and starts a node.
func (c *Cluster) RestartNode(ctx context.Context, id int) error { return c.node(ctx, id, "restart") }

func (c *Cluster) node(ctx context.Context, id int, do string) error {
	return c.Control(ctx, "node", Args{"id": id, "do": do}, nil)
}

// PauseNode freezes a node as SIGSTOP does, and returns when the other nodes have taken over.
func (c *Cluster) PauseNode(ctx context.Context, id int) (NodeState, error) {
	return c.PauseNodeWith(ctx, id, FailureOptions{})
}

// PauseNodeWith is PauseNode with options.
func (c *Cluster) PauseNodeWith(ctx context.Context, id int, options FailureOptions) (NodeState, error) {
	return call[NodeState](ctx, c, "node", Args{"id": id, "do": "pause", "failover": !options.NoFailover})
}

// ResumeNode ends a node's pause.
func (c *Cluster) ResumeNode(ctx context.Context, id int) error { return c.node(ctx, id, "resume") }

// IsolateNode cuts a node off from the other nodes but not from clients, and returns when the others have taken over.
func (c *Cluster) IsolateNode(ctx context.Context, id int) (NodeState, error) {
	return c.IsolateNodeWith(ctx, id, FailureOptions{})
}

// IsolateNodeWith is IsolateNode with options.
func (c *Cluster) IsolateNodeWith(ctx context.Context, id int, options FailureOptions) (NodeState, error) {
	return call[NodeState](ctx, c, "node", Args{"id": id, "do": "isolate", "failover": !options.NoFailover})
}

// RejoinNode ends a node's isolation.
func (c *Cluster) RejoinNode(ctx context.Context, id int) error { return c.node(ctx, id, "rejoin") }

// RelocateNode restarts a broker with other ports for clients. [Cluster.BootstrapServers] follows.
func (c *Cluster) RelocateNode(ctx context.Context, id int) (NodeState, error) {
	return call[NodeState](ctx, c, "node", Args{"id": id, "do": "relocate"})
}

// Recover ends all pauses and isolations, and replaces an expired certificate.
func (c *Cluster) Recover(ctx context.Context) (Recovered, error) {
	return call[Recovered](ctx, c, "recover", nil)
}

// RotateCertificates makes the brokers present a new certificate, or an expired one, to new connections.
// [Options.Secure] must have "tls" or "mtls".
func (c *Cluster) RotateCertificates(ctx context.Context, expired bool) (Certificate, error) {
	return call[Certificate](ctx, c, "rotate_certificates", Args{"expired": expired})
}

// Outage kills all nodes at once, and returns their ids. They keep their data and ports.
func (c *Cluster) Outage(ctx context.Context) (nodes []int, err error) {
	result, err := call[struct{ Nodes []int }](ctx, c, "outage", nil)
	return result.Nodes, err
}

// EndOutage starts all nodes that are not running, and returns their ids when every partition has a leader again.
func (c *Cluster) EndOutage(ctx context.Context) (nodes []int, err error) {
	result, err := call[struct{ Nodes []int }](ctx, c, "end_outage", nil)
	return result.Nodes, err
}

// ExpireSessions expires the SASL sessions whose user and client id match patterns such as "*", and counts them.
func (c *Cluster) ExpireSessions(ctx context.Context, user, clientID string) (sessions int, err error) {
	result, err := call[Expired](ctx, c, "expire_sessions", Args{"user": user, "client_id": clientID})
	return result.Sessions, err
}

// ExpireTokens expires the OAuth and delegation tokens of the users that match a pattern such as "*", and their sessions.
func (c *Cluster) ExpireTokens(ctx context.Context, user string) (Expired, error) {
	return call[Expired](ctx, c, "expire_tokens", Args{"user": user})
}

// Advance makes all that exists now older. Members that are alive stay in their groups.
func (c *Cluster) Advance(ctx context.Context, by time.Duration) (Aged, error) {
	return call[Aged](ctx, c, "advance", Args{"by": duration(by)})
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
