package klamm

import (
	"strconv"
	"time"
)

// Options are those of "klamm start". The zero value is one broker, in memory and on free ports.
type Options struct {
	Brokers int `json:"brokers,omitempty"`
	// Controllers is the number of separate controllers. Without them, the brokers are the controllers.
	Controllers int `json:"controllers,omitempty"`
	// Topics exist from the start, such as "orders:6".
	Topics []string `json:"topics,omitempty"`
	// Seed names a file with topics, schemas and records for the start.
	Seed string `json:"seed,omitempty"`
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

	ReleaseVersion string         `json:"release_version,omitempty"`
	Features       map[string]int `json:"features,omitempty"`
	// APIVersions is a release of Kafka, or limits such as "Fetch=11".
	APIVersions string `json:"api_versions,omitempty"`
	// Faults are rules such as "api=Produce,nth=2,do=lose_response". Their ids are 1, 2, and so on.
	Faults []string `json:"faults,omitempty"`
	// Control is a port or "host:port" for the controls of other programs. The methods of Cluster do not need it.
	Control string `json:"control,omitempty"`

	// StartTimeout is two minutes by default.
	StartTimeout time.Duration `json:"-"`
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
	// Times limits the hits, or is [Unlimited]. By default it is 1, unless the rule has Nth or only counts.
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
