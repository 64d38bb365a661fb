package klamm_test

// These tests are not parallel, because they change the environment or kill the shared process.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	klamm "klamm.dev/klamm/clients/go"
)

// pid returns the process that serves a running cluster. In a shared process, that is the parent of the nodes' stand-in.
func pid(c *klamm.Cluster) int {
	node, parent := c.Nodes()[0].PID, 0
	must(fmt.Sscan(string(must(exec.Command("ps", "-o", "ppid=", "-p", fmt.Sprint(node)).Output())), &parent))
	if parent == os.Getpid() {
		return node
	}
	return parent
}

func isAlive(pid int) bool { return must(os.FindProcess(pid)).Signal(syscall.Signal(0)) == nil }

// standardError returns what a function prints there.
func standardError(t *testing.T, function func()) string {
	file, before := must(os.Create(filepath.Join(t.TempDir(), "stderr"))), os.Stderr
	defer file.Close()
	os.Stderr = file
	defer func() { os.Stderr = before }()
	function()
	return string(must(os.ReadFile(file.Name())))
}

// useScript makes a shell script the program.
func useScript(t *testing.T, text string) {
	script := filepath.Join(t.TempDir(), "klamm")
	ok(os.WriteFile(script, []byte("#!/bin/sh\n"+text), 0o755))
	t.Setenv("KLAMM_EXECUTABLE", script)
}

func TestClustersShareAProcess(t *testing.T) {
	ctx, clusters := context.Background(), make([]*klamm.Cluster, 8)
	var starts sync.WaitGroup
	for i := range clusters {
		starts.Add(1)
		go func() {
			defer starts.Done()
			clusters[i] = must(klamm.Launch(ctx, klamm.Options{Topics: []string{fmt.Sprint("t", i)}}))
		}()
	}
	starts.Wait()
	first := pid(clusters[0])
	for i, c := range clusters {
		equal(t, pid(c), first)
		equal(t, status(c.Records(ctx, fmt.Sprint("t", i))), 0)
		equal(t, status(c.Records(ctx, fmt.Sprint("t", i+1))), 404)
		ok(c.Close())
		equal(t, isAlive(c.Nodes()[0].PID), false)
		_, err := net.Dial("tcp", c.BootstrapServers()[0])
		equal(t, errors.Is(err, syscall.ECONNREFUSED), true)
	}
	t.Setenv("BROKERS_OF_THIS_TEST", "a")
	contains(t, standardError(t, func() {
		equal(t, pid(klamm.Start(t, klamm.Options{Settings: map[string]string{"zookeeper.connect": "zk:1"}})), first)
	}), "zookeeper.connect")
	equal(t, pid(klamm.Start(t, klamm.Options{OwnProcess: true})) != first, true)
	t.Setenv("KLAMM_OWN_PROCESS", "1")
	equal(t, pid(klamm.Start(t)) != first, true)
}

func TestTheIdleProcessNeedsNoGoroutine(t *testing.T) {
	ok(must(klamm.Launch(context.Background(), klamm.Options{})).Close())
	stacks := make([]byte, 1<<20)
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		text := string(stacks[:runtime.Stack(stacks, true)])
		if !strings.Contains(text, "clients/go.") && !strings.Contains(text, "os/exec") {
			return
		} else if time.Now().After(deadline) {
			t.Fatal(text)
		}
	}
}

func TestAKilledProcessIsReplaced(t *testing.T) {
	killed := must(klamm.Launch(context.Background(), klamm.Options{}))
	process := pid(killed)
	ok(must(os.FindProcess(process)).Kill())
	equal(t, pid(klamm.Start(t)) != process, true)
	contains(t, killed.Close(), "klamm ended unexpectedly")
	equal(t, isAlive(process), false)
}

func TestRelativePathsFollowTheWorkingDirectory(t *testing.T) {
	ctx := context.Background()
	earlier := must(klamm.Launch(ctx, klamm.Options{}))
	defer func(before string) { ok(os.Chdir(before)) }(must(os.Getwd()))
	ok(os.Chdir(t.TempDir()))
	ok(os.WriteFile("seed.json", []byte(`{"topics": [{"name": "here"}]}`), 0o644))
	must(klamm.Start(t, klamm.Options{Seed: "seed.json"}).Records(ctx, "here"))
	ok(earlier.Reset(ctx))
	process := pid(earlier)
	ok(earlier.Close())
	equal(t, isAlive(process), false)
}

func TestAStartThatIsCanceledLeavesTheOthersRunning(t *testing.T) {
	other := klamm.Start(t)
	_, err := klamm.Launch(context.Background(), klamm.Options{Brokers: 3, StartTimeout: time.Microsecond})
	contains(t, err, "not ready in time")
	ok(other.Reset(context.Background()))
}

func TestAnotherVersionIsRefused(t *testing.T) {
	ctx, needs := context.Background(), ", but this package needs klamm "+klamm.Version+": install that version"
	for line, fact := range map[string]string{
		`{"version": "0.1.10", "control": "http://127.0.0.1:1", "bootstrap_servers": "127.0.0.1:1"}`: "klamm has version 0.1.10",
		`{"version": "99.0.0", "control": "http://127.0.0.1:1", "bootstrap_servers": "127.0.0.1:1"}`: "klamm has version 99.0.0",
		`{"control": "http://127.0.0.1:1", "bootstrap_servers": "127.0.0.1:1"}`:                      "klamm does not report its version",
	} {
		useScript(t, "echo '"+line+"'; while read line; do :; done")
		for _, isOwn := range []bool{false, true} {
			_, err := klamm.Launch(ctx, klamm.Options{OwnProcess: isOwn})
			contains(t, err, fact+needs)
		}
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, line) }))
		_, err := klamm.Connect(ctx, server.URL)
		server.Close()
		contains(t, err, fact+needs)
	}
}

func TestALongerStartTimeoutAllowsALongerStop(t *testing.T) {
	useScript(t, `version='"version": "`+klamm.Version+`"'
[ $2 ] && echo "{$version}"
read line
limit=$(echo "$line" | grep -o 'KLAMM_STOP_TIMEOUT_MS":"[0-9]*' | tr -dc 0-9)
echo "{$version, \"id\": 1, \"error\": \"${limit:-$KLAMM_STOP_TIMEOUT_MS} ms\"}"`)
	for _, isOwn := range []bool{false, true} {
		_, err := klamm.Launch(context.Background(), klamm.Options{StartTimeout: 90 * time.Second, OwnProcess: isOwn})
		contains(t, err, "start: 90000 ms")
	}
	_, err := klamm.Launch(context.Background(), klamm.Options{OwnProcess: true})
	contains(t, err, "start: 30000 ms")
}

func TestAttach(t *testing.T) {
	ctx := context.Background()
	if os.Getenv("IS_ATTACHED") != "" {
		c := klamm.Attach(t)
		contains(t, c.ClientConfig(), "sasl.password")
		ok(c.CreateTopic(ctx, "theirs", klamm.TopicOptions{}))
		must(c.Fault(ctx, klamm.Rule{Do: klamm.Hold, Name: "unused"}))
		must(c.Fault(ctx, klamm.Rule{Do: klamm.Hold, Name: "optional", Optional: true}))
		return
	}
	owner := klamm.Start(t, klamm.Options{Secure: "scram", Registry: klamm.FreePort})
	child := exec.Command(os.Args[0], "-test.run=^TestAttach$")
	child.Env = append(os.Environ(), "IS_ATTACHED=1", "KLAMM_CONTROL="+owner.ControlURL())
	output, err := child.CombinedOutput()
	contains(t, err, "exit status 1")
	contains(t, string(output), "fault 1 (unused) never applied")
	contains(t, string(output), "what klamm saw")
	equal(t, strings.Contains(string(output), "want"), false)

	attached := must(klamm.Connect(ctx, owner.ControlURL()+"/"))
	describe := func(c *klamm.Cluster) []any { return []any{c.ID(), c.Nodes(), c.Services(), c.ClientConfig()} }
	equal(t, describe(attached), describe(owner))
	ok(attached.Close())
	must(owner.Records(ctx, "theirs"))
	var cleared struct{ Rules []any }
	ok(owner.Control(ctx, "clear", nil, &cleared))
	equal(t, cleared.Rules, []any{})
}

func TestAnAttachThatFailsNamesTheCause(t *testing.T) {
	failure := func(url string) error {
		_, err := klamm.Connect(context.Background(), url)
		return err
	}
	t.Setenv("KLAMM_CONTROL", "")
	contains(t, failure(""), "set KLAMM_CONTROL")
	contains(t, failure("https://127.0.0.1:1"), "must be such as")
	c := klamm.Start(t, klamm.Options{Registry: klamm.FreePort})
	contains(t, failure(c.Services().Registry), "not a control port")
	contains(t, failure(c.ControlURL()[:len(c.ControlURL())-1]), "needs the whole URL")
	ok(c.Close())
	contains(t, failure(c.ControlURL()), "no control port responds")
	equal(t, strings.Contains(failure(c.ControlURL()).Error(), filepath.Base(c.ControlURL())), false)
}
