// Package klamm starts a Kafka-compatible cluster for a test, and controls it.
//
//	cluster := klamm.Start(t)
//	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.BootstrapServers()...))
//
// It runs the program that the variable KLAMM_EXECUTABLE names, or else the klamm on PATH.
// One such process serves all clusters. It ends with the test's process, also if that is killed.
package klamm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Version is the release of klamm that this package belongs to. It works with no other.
const Version = "0.7.0"

const (
	startTimeout = 2 * time.Minute
	stopTimeout  = 30 * time.Second // klamm then kills the nodes, unless StartTimeout is longer
	killTimeout  = 5 * time.Second
	stopVariable = "KLAMM_STOP_TIMEOUT_MS"
)

// A Cluster is a running klamm. Its methods can be called from any goroutine.
type Cluster struct {
	*clusterState
	test *watch // the test whose calls these are, if [Cluster.Watch] has returned this Cluster
}

// A clusterState is what all handles of a cluster have in common.
type clusterState struct {
	ready   ready
	client  *http.Client
	end     func() error // stops the cluster, or detaches from it
	closing sync.Once
	scope   scopeID // has the calls outside tests

	isAttached, failsOnWarnings bool
	hasRules, isGone            atomic.Bool
	lostScope                   atomic.Int64 // the last one that could not end; another attempt would take another timeout

	overlapMu sync.Mutex
	overlap   scopeID // has the calls that may belong to any of several running tests, until the last one ends

	mu           sync.Mutex
	watches      []*watch // the tests that are running
	warnings     []string // those from outside a test that have yet to fail one
	applications []*Application
	lastStopMs   atomic.Int64 // when the test has last stopped an application, which explains the departures of consumers until then
	waits        []*wait
	isClosed     bool
}

// ready is the line that "klamm embed" prints.
type ready struct {
	Services
	BootstrapServers  string            `json:"bootstrap_servers"`
	ClusterID         string            `json:"cluster_id"`
	ClientConfig      map[string]string `json:"client_config"`
	Nodes             []Node
	AvailableRegistry string `json:"available_registry"` // only while the first broker has a failure
	Control, Version  string
	Error, Reason     string
}

// Services has the URLs of the services that are switched on: one for each broker, separated by commas.
type Services struct {
	Registry, Rest, Metrics, Console, HTTP string
}

// A Node is a broker, a controller, or both. All nodes have the same PID, and a signal to it hits only their
// cluster. Unless [Options.OwnProcess] is set, it belongs to an idle stand-in for the shared process.
type Node struct {
	ID, PID int
	Address string
	Roles   []string
}

// Start starts a cluster that ends with the test, and calls [Cluster.Watch]. It takes at most one Options.
func Start(t testing.TB, options ...Options) *Cluster {
	t.Helper()
	var chosen Options
	if len(options) > 1 {
		t.Fatal("klamm: Start takes at most one Options")
	} else if len(options) == 1 {
		chosen = options[0]
	}
	c, err := Launch(context.Background(), chosen)
	if err != nil {
		t.Fatal(err)
	}
	c.closeAfter(t)
	c.watch(t, true)
	return c
}

// Launch starts a cluster without a test, as in TestMain. The context only limits the start.
func Launch(ctx context.Context, options Options) (*Cluster, error) {
	program, err := executable()
	if err != nil {
		return nil, err
	}
	spec, err := options.spec()
	if err != nil {
		return nil, err
	}
	if options.StartTimeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, options.StartTimeout)
		defer cancel()
	}
	ctx, cancel := withDefaultTimeout(ctx, startTimeout)
	defer cancel()
	c, err := newCluster()
	if err != nil {
		return nil, err
	}
	if c.ready, c.end, err = startCluster(ctx, program, spec, max(stopTimeout, options.StartTimeout), options.OwnProcess); err != nil {
		return nil, err
	}
	c.hasRules.Store(len(options.Faults)+len(options.Rules) > 0)
	c.scope = c.beginScope(0, "run", true)
	return c, nil
}

// withDefaultTimeout limits a context that has no deadline.
func withDefaultTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}

func newCluster() (*Cluster, error) {
	fails, err := failsOnWarnings()
	// A transport of its own has no proxy, and tests do not replace it.
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	return &Cluster{clusterState: &clusterState{client: client, failsOnWarnings: fails}}, err
}

func executable() (string, error) {
	named := os.Getenv("KLAMM_EXECUTABLE")
	program, err := exec.LookPath(cmp.Or(named, "klamm"))
	if err != nil && named != "" {
		return "", fmt.Errorf("klamm: KLAMM_EXECUTABLE names no program: %w", err)
	} else if err != nil {
		return "", fmt.Errorf("klamm: found no klamm to start: run `tools/install.py go` of a checkout of klamm and set PATH as "+
			"it says, unpack klamm-%s-PLATFORM.zip and add its folder to PATH, install the Python package klamm, or set KLAMM_EXECUTABLE (%w)", Version, err)
	}
	return program, nil
}

// checkVersion returns an error unless a program or cluster has reported the version of this package.
func checkVersion(subject, reported string) error {
	if reported == Version {
		return nil
	}
	fact := "has version " + reported
	if reported == "" {
		fact = "does not report its version"
	}
	return fmt.Errorf("%s %s, but this package needs klamm %s: install that version, or change the package's version to match",
		subject, fact, Version)
}

// BootstrapServers returns the addresses of the brokers.
func (c *Cluster) BootstrapServers() []string {
	return strings.Split(c.addresses().BootstrapServers, ",")
}

// ClientConfig returns the settings for a client, with the names of librdkafka.
func (c *Cluster) ClientConfig() map[string]string { return c.addresses().ClientConfig }

// ID returns the cluster's id.
func (c *Cluster) ID() string { return c.ready.ClusterID }

// Nodes returns all nodes, including those that are not running.
func (c *Cluster) Nodes() []Node { return c.addresses().Nodes }

// Services returns the URLs of the HTTP services.
func (c *Cluster) Services() Services { return c.ready.Services }

// Close stops the applications and ends the cluster, or detaches from an attached one. Later calls return nil.
// It returns an error if a rule never applied, a rule's control has failed, or an application or klamm has crashed.
// With KLAMM_FAIL_ON_WARNINGS=1, so does a warning that no watched test has got.
// It also prints that error, because a deferred call discards it.
func (c *Cluster) Close() error { return c.warnOfFailure(c.close()) }

func (c *Cluster) close() (err error) {
	c.closing.Do(func() {
		unused := c.show(c.endScope(c.scope, passed, Args{"keep_open": true}))
		c.hasRules.Store(false)
		c.mu.Lock()
		c.isClosed = true
		watches := slices.Clone(c.watches)
		c.mu.Unlock()
		all := func(*Application) bool { return true }
		err = errors.Join(unused, c.crashes(all), c.stopApplications(all))
		ended := c.endScope(c.scope, passed, nil)
		if err == nil && !slices.ContainsFunc(watches, func(w *watch) bool { return w.t.Failed() }) {
			err = c.show(ended)
		}
		if len(watches) == 0 { // otherwise the test's end takes them, which no deferred call can discard
			err = errors.Join(err, c.takeWarnings(&c.warnings))
		}
		c.isGone.Store(!c.isAttached)
		err = errors.Join(err, c.end())
	})
	return err
}

func (c *Cluster) closeAfter(t testing.TB) {
	t.Cleanup(func() {
		if err := c.close(); err != nil {
			t.Error(err)
		}
	})
}

// followRelocation takes the new addresses from the result of the control "node", if it has relocated the node.
func (c *Cluster) followRelocation(body []byte) {
	var state NodeState
	if json.Unmarshal(body, &state) != nil || state.BootstrapServers == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ready.BootstrapServers = state.BootstrapServers
	c.ready.ClientConfig["bootstrap.servers"] = state.BootstrapServers
	for i, node := range c.ready.Nodes {
		if node.ID == state.ID {
			c.ready.Nodes[i].Address = state.Address
		}
	}
}

// addresses returns a copy of the fields that a relocation changes.
func (c *Cluster) addresses() ready {
	c.mu.Lock()
	defer c.mu.Unlock()
	return ready{BootstrapServers: c.ready.BootstrapServers, ClientConfig: maps.Clone(c.ready.ClientConfig), Nodes: slices.Clone(c.ready.Nodes)}
}
