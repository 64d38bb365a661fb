package klamm

import (
	"encoding/json"
	"time"
)

// A ControlError is a control that klamm has refused, or that has timed out.
type ControlError struct {
	// Status is 400 for a wrong argument, 404 for an unknown name, 408 after the timeout,
	// 409 if the cluster cannot do it, and 417 for a failed check or a finding.
	Status  int
	Message string `json:"error"`
	// Saw is the state that the control saw last.
	Saw json.RawMessage
}

func (e *ControlError) Error() string { return "klamm: " + e.Message }

// A Record is a committed record of a topic.
type Record struct {
	Topic      string
	Partition  int
	Offset     int64
	Timestamp  Millis
	Key, Value Bytes
	Headers    []Header
}

// A Header is one of a record.
type Header struct {
	Name  string
	Value Bytes
}

// A DecodedRecord has the content of its key and value as JSON.
// A key or value that was not decoded is a string, {"base64": ...} or null, which [Bytes] reads.
type DecodedRecord struct {
	Topic       string
	Partition   int
	Offset      int64
	Timestamp   Millis
	Key, Value  json.RawMessage
	Headers     []Header
	KeySchema   *Schema `json:"key_schema"`
	ValueSchema *Schema `json:"value_schema"`
	// Error says why a key or value is not decoded, although it names a schema or should be JSON.
	Error string
}

// A Schema is one of the registry. Message is the type within one of Protobuf.
type Schema struct {
	ID      int
	Message string
}

// Bytes are those of a key or value. They are nil for null.
type Bytes []byte

// UnmarshalJSON reads a string, {"base64": ...} or null.
func (b *Bytes) UnmarshalJSON(data []byte) error {
	var text *string
	if json.Unmarshal(data, &text) == nil && text != nil {
		*b = Bytes(*text)
		return nil
	}
	var binary struct{ Base64 []byte }
	err := json.Unmarshal(data, &binary)
	*b = binary.Base64
	return err
}

// Millis is a time in milliseconds since 1970.
type Millis int64

// Time converts it.
func (m Millis) Time() time.Time { return time.UnixMilli(int64(m)) }

// A Group is a stable group of consumers.
type Group struct {
	Type, State string
	Epoch       int
	Members     []Member
}

// A Member is one of a group. Partitions has its assignment by topic, except after Expel.
type Member struct {
	MemberID   string `json:"member_id"`
	ClientID   string `json:"client_id"`
	Partitions map[string][]int
}

// An Event is something that has happened in a group.
type Event struct {
	Time              Millis
	Group, Kind, Text string
	MemberID          string `json:"member_id"`
	ClientID          string `json:"client_id"`
	Epoch             int
}

// A Report is what the brokers have seen. Text has all of it, for people.
type Report struct {
	Errors, Events, Warnings []ReportLine
	Faults                   []RuleState
	Text                     string
	// Causes are the likely causes of a failure.
	Causes   []string
	Timeline []TimelineEntry
	Topics   []TopicSummary
	Groups   []GroupSummary
	// Observations are mistakes that the clients' requests show.
	Observations []Observation
}

// An Observation says what a client has done wrong, and what usually fixes it.
// Kind is "producer-per-message", "commit-too-low", "resume-too-high" or "key-in-two-partitions".
type Observation struct {
	Kind, Text string
}

// A TimelineEntry is a line of a report's timeline. Kind is "control", "fault", "group" or "note".
type TimelineEntry struct {
	Time       Millis
	Kind, Text string
}

// A TopicSummary counts a topic's partitions and committed records.
type TopicSummary struct {
	Topic      string
	Partitions int
	Records    int64
	// IsAutomatic says whether the topic was created because a client has used it.
	IsAutomatic bool `json:"is_automatic"`
}

// A GroupSummary has a group's offsets, its state such as "Stable", and its number of members.
type GroupSummary struct {
	GroupOffsets
	State   string
	Members int
}

// A ReportLine is an error that a client has got, an event of a group, or a warning.
type ReportLine struct {
	Time Millis
	Text string
	// API is set for an error: the name of a Kafka API, "connection" for a failed connection or login, or "HTTP".
	API string
}

// A FaultID identifies a rule of a cluster. Each cluster counts from 1, so pass it only to the one that returned it.
type FaultID int

// A RuleState says how often a rule has applied. Saw has requests that it did not match.
type RuleState struct {
	ID              FaultID
	Hits            int
	HitsBeforeReset int  `json:"hits_before_reset"`
	IsOptional      bool `json:"is_optional"`
	Saw             []string
	Text            string
	// Failure is the error of the control that the rule has run, or empty.
	Failure string
	// AddedBy is the rule whose control has added this one, or 0.
	AddedBy FaultID `json:"added_by"`
}

// Aged has the effects of [Cluster.Advance].
type Aged struct {
	ExpiredMembers      int `json:"expired_members"`
	KeptMembers         int `json:"kept_members"`
	AbortedTransactions int `json:"aborted_transactions"`
	DeletedRecords      int `json:"deleted_records"`
	ExpiredOffsets      int `json:"expired_offsets"`
}

// A SnapshotID identifies a state that a cluster can return to.
// Each cluster counts from 1, so pass it only to the one that returned it.
type SnapshotID int

// Produced has the written records, in the order given. TransactionalID is empty if there was no transaction.
type Produced struct {
	Records         []WrittenRecord
	TransactionalID string `json:"transactional_id"`
}

// A WrittenRecord says where a record was written.
type WrittenRecord struct {
	Partition int
	Offset    int64
	Timestamp Millis
}

// A LogStart is the first offset that a partition still has.
type LogStart struct {
	Partition int
	Offset    int64
}

type logStarts struct{ Partitions []LogStart }

// GroupOffsets has a group's committed offsets, and the number of records that follow them.
type GroupOffsets struct {
	Group      string
	Lag        int64
	Partitions []PartitionOffset
}

// A PartitionOffset is a group's position in one partition.
type PartitionOffset struct {
	Topic     string
	Partition int
	// Offset is the committed offset, or -1 if there is none.
	Offset int64
	Lag    int64
	// End is the offset that the partition's next record will get.
	End int64
}

// UnmarshalJSON reads a null offset as -1.
func (p *PartitionOffset) UnmarshalJSON(data []byte) error {
	type fields PartitionOffset
	p.Offset = -1
	return json.Unmarshal(data, (*fields)(p))
}

// Settlements has the records that a share group has settled: their number by outcome, and each one by partition and offset.
type Settlements struct {
	Group                       string
	Accepted, Rejected, Dropped int
	Records                     []Settlement
}

// A Settlement says how a record was settled, and how often it was delivered.
type Settlement struct {
	Topic     string
	Partition int
	Offset    int64
	// Outcome is "accepted", "rejected", or "dropped" if the record has run out of delivery attempts.
	Outcome    string
	Deliveries int
}

// Rechecked counts the checks for absence that [Cluster.Recheck] has repeated, and those that had returned too early.
type Rechecked struct {
	Checks   int
	TooEarly int `json:"too_early"`
}

// A RequestLog lists requests, oldest first. Dropped counts older ones that may have matched, but are no longer kept.
type RequestLog struct {
	Requests []LoggedRequest
	Dropped  int
}

// A LoggedRequest is a client's request, with its response.
type LoggedRequest struct {
	// Time and ResponseTime are in milliseconds since 1970, with fractions. ResponseTime is 0 without a response.
	Time             float64
	ResponseTime     float64 `json:"response_time"`
	Node, Connection int
	ClientID         string `json:"client_id"`
	API              string
	Version          int
	Topics, Groups   []string
	// Errors has the names of the response's error codes.
	Errors []string
	// Request and Response have the fields of Kafka's protocol in snake case, with numbers as float64.
	// Response is nil if none has been sent.
	Request, Response map[string]any
}

// Expired counts what [Cluster.ExpireTokens] has expired. OAuth tokens cannot be counted.
type Expired struct {
	Sessions         int
	DelegationTokens int `json:"delegation_tokens"`
}

// A NodeState is the result of a control that changes a node.
type NodeState struct {
	ID        int
	IsRunning bool `json:"is_running"`
	// State is "paused" or "isolated" after these failures.
	State string
	// HasFailedOver says whether the other nodes have replaced a paused or isolated node.
	HasFailedOver bool `json:"has_failed_over"`
	// Address and BootstrapServers are the new addresses after [Cluster.RelocateNode].
	Address          string
	BootstrapServers string `json:"bootstrap_servers"`
}

// Recovered has the ids of the nodes that were paused or isolated, and says whether the certificate was expired.
type Recovered struct {
	Nodes                  []int
	HasReplacedCertificate bool `json:"has_replaced_certificate"`
}

// A Certificate is the one that the brokers present. SerialNumber is hexadecimal.
type Certificate struct {
	SerialNumber string    `json:"serial_number"`
	NotAfter     time.Time `json:"not_after"`
}
