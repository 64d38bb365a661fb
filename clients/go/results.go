package klamm

import (
	"encoding/json"
	"time"
)

// A ControlError is a control that klamm has refused, or that has timed out.
type ControlError struct {
	// Status is 400 for a wrong argument, 404 for an unknown name, 408 after the timeout,
	// and 409 if the cluster cannot do it.
	Status  int
	Message string `json:"error"`
	// Saw is the state that a wait saw last.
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
// Without a schema that is a string, {"base64": ...} or null, which [Bytes] reads.
type DecodedRecord struct {
	Topic       string
	Partition   int
	Offset      int64
	Timestamp   Millis
	Key, Value  json.RawMessage
	Headers     []Header
	KeySchema   *Schema `json:"key_schema"`
	ValueSchema *Schema `json:"value_schema"`
	// Error says why a key or value that names a schema is not decoded.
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
}

// A ReportLine is a request with errors, an event of a group, or a warning.
type ReportLine struct {
	Time Millis
	Text string
}

// A FaultID identifies a rule of a cluster.
type FaultID int

// A RuleState says how often a rule has applied. Saw has requests that it did not match.
type RuleState struct {
	ID              FaultID
	Hits            int
	HitsBeforeReset int  `json:"hits_before_reset"`
	IsOptional      bool `json:"is_optional"`
	Saw             []string
	Text            string
}

// Aged has the effects of [Cluster.Advance].
type Aged struct {
	ExpiredMembers      int `json:"expired_members"`
	KeptMembers         int `json:"kept_members"`
	AbortedTransactions int `json:"aborted_transactions"`
	DeletedRecords      int `json:"deleted_records"`
}

// A SnapshotID identifies a state that a cluster can return to.
type SnapshotID int
