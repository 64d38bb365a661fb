package klamm

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"time"
)

// Options are those of "klamm start". The zero value is one broker, in memory and on free ports.
type Options struct {
	Brokers int `json:"brokers,omitempty"`
	// Controllers is the number of separate controllers. Without them, the brokers are the controllers.
	Controllers int `json:"controllers,omitempty"`
	// Topics are created at startup, such as "orders:6".
	Topics []string `json:"topics,omitempty"`
	// DeclaredTopics are created at startup too, and can have settings and records.
	DeclaredTopics []Topic `json:"-"`
	// Groups are created at startup, such as "billing" or "workers:share".
	Groups []string `json:"groups,omitempty"`
	// DeclaredGroups are created at startup too, and can have settings.
	DeclaredGroups []DeclaredGroup `json:"-"`
	// Seed names a file with topics, schemas and records for the start.
	Seed string `json:"seed,omitempty"`
	// SeedData is the content of such a file, instead of Seed.
	SeedData *Seed `json:"-"`
	// Settings are Kafka's settings of a broker, such as "num.partitions".
	Settings   map[string]string `json:"settings,omitempty"`
	ConfigFile string            `json:"config_file,omitempty"`
	Profile    string            `json:"profile,omitempty"`
	DataDir    string            `json:"data_dir,omitempty"`
	Memory     bool              `json:"memory,omitempty"`
	Host       string            `json:"host,omitempty"`
	// Port is that of the first broker.
	Port int `json:"port,omitempty"`
	// Secure is a list such as "tls,scram,acl". [Cluster.ClientConfig] has what a client needs then.
	Secure    string `json:"secure,omitempty"`
	SecureDir string `json:"secure_dir,omitempty"`

	Registry      ServicePort `json:"registry,omitempty"`
	Rest          ServicePort `json:"rest,omitempty"`
	Metrics       ServicePort `json:"metrics,omitempty"`
	Console       ServicePort `json:"console,omitempty"`
	HTTP          ServicePort `json:"http,omitempty"`
	ConsoleRemote bool        `json:"console_remote,omitempty"`
	HTTPOrigins   []string    `json:"http_origins,omitempty"`
	HTTPHosts     []string    `json:"http_hosts,omitempty"`

	// Allow has the kinds of findings that stop neither the startup nor a test, such as "unread-input".
	Allow []string `json:"allow,omitempty"`

	ReleaseVersion string         `json:"release_version,omitempty"`
	Features       map[string]int `json:"features,omitempty"`
	// APIVersions is a release of Kafka, or limits such as "Fetch=11".
	APIVersions string `json:"api_versions,omitempty"`
	// Faults are rules such as "api=Produce,nth=2,do=lose_response". Their ids are 1, 2, and so on.
	Faults []string `json:"faults,omitempty"`
	// Rules are further rules for the start, whose ids follow those of Faults. By default, their hits have no limit.
	Rules []Rule `json:"-"`
	// Control is a port or "host:port" for the controls of other programs. The methods of Cluster do not need it.
	Control string `json:"control,omitempty"`

	// StartTimeout limits the start. The default is the deadline of the context of [Launch], or else two minutes.
	// If it is set, a clean stop may take as long, instead of 30 s.
	StartTimeout time.Duration `json:"-"`
	// OwnProcess gives the cluster a new process, for a test that needs another core or measures the process.
	OwnProcess bool `json:"-"`
}

// spec returns the line that "klamm embed" reads.
func (o Options) spec() ([]byte, error) {
	spec := struct {
		Options
		Topics []any `json:"topics,omitempty"`
		Groups []any `json:"groups,omitempty"`
		Faults []any `json:"faults,omitempty"`
		Seed   any   `json:"seed,omitempty"`
	}{Options: o, Seed: unless(o.Seed, "")}
	if o.SeedData != nil {
		if o.Seed != "" {
			return nil, errors.New("klamm: Seed cannot be combined with SeedData: remove one of them")
		}
		spec.Seed = o.SeedData
	}
	for _, topic := range o.Topics {
		spec.Topics = append(spec.Topics, topic)
	}
	for _, topic := range o.DeclaredTopics {
		spec.Topics = append(spec.Topics, topic)
	}
	for _, group := range o.Groups {
		spec.Groups = append(spec.Groups, group)
	}
	for _, group := range o.DeclaredGroups {
		spec.Groups = append(spec.Groups, group)
	}
	for _, text := range o.Faults {
		spec.Faults = append(spec.Faults, text)
	}
	for _, rule := range o.Rules {
		args, err := rule.args()
		if err != nil {
			return nil, err
		}
		spec.Faults = append(spec.Faults, args)
	}
	return json.Marshal(spec)
}

// A Seed has the topics, schemas and records that a cluster starts with. A reset creates them again.
type Seed struct {
	Topics  []Topic      `json:"topics,omitempty"`
	Schemas []SeedSchema `json:"schemas,omitempty"`
}

// A Topic exists from the start. Fields with the zero value get the cluster's defaults.
type Topic struct {
	Name              string            `json:"name"`
	Partitions        int               `json:"partitions,omitempty"`
	ReplicationFactor int               `json:"replication_factor,omitempty"`
	Config            map[string]string `json:"config,omitempty"`
	Records           []Message         `json:"records,omitempty"`
	// KeySchema and ValueSchema are the defaults for the records, such as "latest".
	KeySchema   any `json:"key_schema,omitempty"`
	ValueSchema any `json:"value_schema,omitempty"`
}

// A DeclaredGroup exists from the start, and again after each reset.
type DeclaredGroup struct {
	Name string    `json:"name"`
	Type GroupType `json:"type,omitempty"`
	// Config has the group's settings, such as "share.auto.offset.reset".
	Config map[string]string `json:"config,omitempty"`
}

// A GroupType is the protocol of a group's members.
type GroupType string

// The types of group.
const (
	ClassicGroup  GroupType = "classic"
	ConsumerGroup GroupType = "consumer"
	ShareGroup    GroupType = "share"
	StreamsGroup  GroupType = "streams"
)

// A SeedSchema is registered at the start. It needs either Schema, which is the schema's text, or File.
type SeedSchema struct {
	Subject string `json:"subject"`
	Schema  string `json:"schema,omitempty"`
	File    string `json:"file,omitempty"`
	// Type is "AVRO", "PROTOBUF" or "JSON". The default follows the extension of File, and is otherwise "AVRO".
	Type string `json:"type,omitempty"`
	// References have the keys "name", "subject" and "version", as in the Schema Registry API.
	References []Args `json:"references,omitempty"`
}

// A ServicePort switches an HTTP service on, unless it is 0.
type ServicePort int

// FreePort lets the system choose the port of a service.
const FreePort ServicePort = -1

// MarshalJSON writes the form that klamm reads.
func (p ServicePort) MarshalJSON() ([]byte, error) {
	if p == FreePort {
		return []byte("true"), nil
	}
	return []byte(strconv.Itoa(int(p))), nil
}

// A Rule injects a fault into the requests that match all its other fields.
// Names are patterns such as "billing-*", and numbers are texts such as "2", "2-4", "3+" or "1,3".
type Rule struct {
	Do Action `json:"do"`
	// API is a name such as "Produce", or several with "|" between them.
	API             string `json:"api,omitempty"`
	Version         string `json:"version,omitempty"`
	ClientID        string `json:"client_id,omitempty"`
	Topic           string `json:"topic,omitempty"`
	Partition       string `json:"partition,omitempty"`
	Group           string `json:"group,omitempty"`
	TransactionalID string `json:"transactional_id,omitempty"`
	Node            string `json:"node,omitempty"`
	Connection      string `json:"connection,omitempty"`
	Nth             string `json:"nth,omitempty"`
	// Times limits the hits, or is [Unlimited]. By default it is 1, unless the rule has Nth or Follower,
	// or only counts.
	Times       Limit   `json:"times,omitempty"`
	Probability float64 `json:"probability,omitempty"`
	Seed        int     `json:"seed,omitempty"`
	// Side is "request" to strike before the request takes effect, or "response", the default.
	Side string `json:"side,omitempty"`
	// Error is a name such as "NOT_ENOUGH_REPLICAS". With Forward, the request takes effect nevertheless.
	// With Whole, the error is for the whole request, not only for the items that match.
	Error     string        `json:"error,omitempty"`
	Forward   bool          `json:"forward,omitempty"`
	Whole     bool          `json:"whole,omitempty"`
	Delay     time.Duration `json:"-"`
	Bytes     int           `json:"bytes,omitempty"`
	BytesPerS int           `json:"bytes_per_s,omitempty"`
	Name      string        `json:"name,omitempty"`
	// Optional keeps the test from failing if the rule never applies.
	Optional bool `json:"optional,omitempty"`
	// Follower selects the replica fetches of these brokers, such as "2" or "*", instead of client requests.
	Follower string `json:"follower,omitempty"`
	// Method and Path select HTTP requests if API is "SchemaRegistry". Error is then a status such as "503".
	Method string `json:"method,omitempty"`
	Path   string `json:"path,omitempty"`
	// Control is the control for the action [Run]: a string such as "expel billing",
	// or Args{"name": "expel", "group": "billing"}.
	Control any `json:"control,omitempty"`
}

// args returns the rule as the arguments of the control "fault".
func (r Rule) args() (Args, error) {
	switch control := r.Control.(type) {
	case Args:
		r.Control = withData(control)
	case map[string]any:
		r.Control = withData(control)
	}
	keys, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	args := Args{"ms": unless(float64(r.Delay)/float64(time.Millisecond), 0)}
	decoder := json.NewDecoder(bytes.NewReader(keys))
	decoder.UseNumber()
	err = decoder.Decode(&args)
	return args, err
}

// An Action is what a [Rule] does.
type Action string

// The actions, and the field of the rule that each requires.
const (
	Fail         Action = "error" // Error
	LoseRequest  Action = "lose_request"
	LoseResponse Action = "lose_response"
	Delay        Action = "delay" // Delay
	Hold         Action = "hold"
	Count        Action = "count"
	Drop         Action = "drop"
	Close        Action = "close"
	Cut          Action = "cut"      // Bytes
	Garble       Action = "garble"   // Bytes
	Throttle     Action = "throttle" // BytesPerS
	Run          Action = "run"      // Control
	Corrupt      Action = "corrupt"
)

// A Limit is the most hits that a [Rule] can have.
type Limit int

// Unlimited lets a rule apply until it is cleared.
const Unlimited Limit = -1

// MarshalJSON writes the form that klamm reads.
func (l Limit) MarshalJSON() ([]byte, error) {
	if l == Unlimited {
		l = 0
	}
	return []byte(strconv.Itoa(int(l))), nil
}

// TopicOptions are those of [Cluster.CreateTopic]. The zero value is one partition with the cluster's defaults.
type TopicOptions struct {
	Partitions        int
	ReplicationFactor int
	Config            map[string]string
}

// SeekOptions are the options of [Cluster.SeekWith].
type SeekOptions struct {
	// Type is the type that a missing group gets.
	Type GroupType
}

// FailureOptions are the options of [Cluster.PauseNodeWith] and [Cluster.IsolateNodeWith].
type FailureOptions struct {
	// NoFailover makes the control return at once. The configured timeouts then decide when other nodes take over.
	NoFailover bool
}

// A Position is a place in a partition, for [Cluster.Seek].
type Position string

// The start and the end of a partition.
const (
	Earliest Position = "earliest"
	Latest   Position = "latest"
)

// AtOffset returns the position of an offset, which may lie outside the log.
func AtOffset(offset int64) Position { return Position(strconv.FormatInt(offset, 10)) }

// AtTime returns the position of the first record whose timestamp is not before a time.
func AtTime(moment time.Time) Position {
	return Position(moment.UTC().Format("2006-01-02T15:04:05.000Z"))
}

// A RequestQuery selects the requests of [Cluster.Requests]. The zero value selects all.
type RequestQuery struct {
	// These fields are names or patterns, such as "Produce" or "*Commit". API can have several, with "|" between them.
	API, Topic, Group, ClientID string
	// Node is the id of a broker.
	Node  int
	Since time.Time
}

// Completeness says what [Cluster.RequestsWith] does if requests that may have matched are no longer kept.
// With the zero value, it returns an error if they may be from the current test.
type Completeness int

const (
	// Required makes an incomplete list an error.
	Required Completeness = iota + 1
	// NotRequired accepts an incomplete list.
	NotRequired
)

func (c Completeness) argument() any {
	if c == 0 {
		return nil
	}
	return c == Required
}

// NoteOptions are the options of [Cluster.NoteWith].
type NoteOptions struct {
	// IsCause also lists the line among the likely causes of a failure.
	IsCause bool
	// Topic names a topic whose records the test has waited for in vain. The report then looks for the reason.
	Topic string
}
