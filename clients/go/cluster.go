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
	"errors"
	"fmt"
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
	ready   ready
	client  *http.Client
	end     func() error // stops the cluster, or detaches from it
	closing sync.Once

	isAttached, failsOnWarnings bool

	mu            sync.Mutex
	watches       []*watch // the tests that are running
	rules         []trackedRule
	failures      []failure
	warnings      []string // those that have yet to fail a test
	checkedTopics []string // those that have a check for absence
	applications  []*Application
	lastStopMs    atomic.Int64 // when the test has last stopped an application, which explains the departures of consumers until then
	waits         []*wait
	isClosed      bool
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
	for i := range c.rules {
		c.rules[i].isOfTest = true
	}
	c.watch(t, time.UnixMilli(0))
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
	for i := range len(options.Faults) + len(options.Rules) {
		c.rules = append(c.rules, trackedRule{id: FaultID(i + 1)})
	}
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
	return &Cluster{client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, failsOnWarnings: fails}, err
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
		_, unused := c.check(c.take(anyRule), true)
		c.undoFailures(func(f failure) bool { return !f.outlastsPassedTest })
		c.mu.Lock()
		c.isClosed = true
		watches := slices.Clone(c.watches)
		c.mu.Unlock()
		err = errors.Join(unused, c.crashes(), c.stopApplications(func(*Application) bool { return true }))
		c.endChecks(err == nil && !slices.ContainsFunc(watches, func(w *watch) bool { return w.t.Failed() }))
		c.takeFailures(func(failure) bool { return !c.isAttached }) // a test that fails can still end an attached one's outage
		if len(watches) == 0 {                                      // otherwise the test's end takes them, which no deferred call can discard
			err = errors.Join(err, c.takeWarnings())
		}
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
