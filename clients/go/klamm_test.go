package klamm_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	klamm "klamm.dev/klamm/clients/go"
)

func must[T any](value T, err error) T {
	ok(err)
	return value
}

func ok(err error) {
	if err != nil {
		panic(err)
	}
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func contains(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %q, want %q in it", fmt.Sprint(got), want)
	}
}

func status(_ any, err error) int {
	failure := &klamm.ControlError{}
	errors.As(err, &failure)
	return failure.Status
}

func TestControls(t *testing.T) {
	t.Parallel()
	c := klamm.Start(t, klamm.Options{Brokers: 3, Seed: "testdata/seed.toml", Registry: klamm.FreePort})
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	equal(t, c.BootstrapServers()[2], c.Nodes()[2].Address)
	equal(t, c.ClientConfig()["bootstrap.servers"], strings.Join(c.BootstrapServers(), ","))
	contains(t, c.Services().Registry, "http://")

	records := must(c.PartitionRecords(ctx, "prices", 0))
	equal(t, []klamm.Bytes{records[0].Value, records[1].Value, records[2].Value}, []klamm.Bytes{{}, {255, 0}, nil})
	equal(t, records[1].Headers, []klamm.Header{{Name: "source", Value: klamm.Bytes("é")}})
	payment := must(c.DecodedRecords(ctx, "payments"))[0]
	equal(t, []any{string(payment.Value), payment.ValueSchema.ID}, []any{"9007199254740993", 1})

	short, cancelShort := context.WithTimeout(ctx, time.Second)
	defer cancelShort()
	equal(t, status(nil, c.WaitForRecords(short, "prices", 9)), 408)
	canceled, cancelNow := context.WithCancel(ctx)
	time.AfterFunc(20*time.Millisecond, cancelNow)
	equal(t, errors.Is(c.WaitForLag(canceled, "billing", 0), context.Canceled), true)

	id := must(c.Fault(ctx, klamm.Rule{Do: klamm.Delay, Delay: time.Second, ClientID: "t", Times: klamm.Unlimited}))
	for _, address := range c.BootstrapServers() {
		connection := must(net.Dial("tcp", address))
		defer connection.Close()
		must(connection.Write([]byte("\x00\x00\x00\x0b\x00\x12\x00\x00\x00\x00\x00\x01\x00\x01t"))) // ApiVersions
	}
	contains(t, must(c.WaitForFault(ctx, id, 3)).Text, "ms=1000")
	equal(t, must(c.Clear(ctx, id)), 3)
	ok(c.ClearAll(ctx))

	equal(t, must(c.WaitForGroupWith(ctx, "billing", 0, klamm.GroupWaitOptions{MissingOK: true})).State, "Dead")
	equal(t, must(c.Events(ctx, "")), []klamm.Event{})
	equal(t, status(c.Expel(ctx, "billing", "*")), 404)
	equal(t, status(c.Rebalance(ctx, "billing")), 404)

	snapshot := must(c.Snapshot(ctx))
	equal(t, must(c.Compact(ctx, "prices")), 1)
	equal(t, must(c.Advance(ctx, 6*24*time.Hour)).DeletedRecords, 0)
	equal(t, must(c.Advance(ctx, 2*24*time.Hour)).DeletedRecords, 1)
	ok(c.Restore(ctx, snapshot))
	equal(t, len(must(c.Records(ctx, "prices"))), 3)
	ok(c.CreateTopic(ctx, "orders", klamm.TopicOptions{Partitions: 2, ReplicationFactor: 3}))
	equal(t, must(c.MoveLeader(ctx, "orders", 1, 2)), 2)
	equal(t, must(c.MoveLeader(ctx, "orders", 1, klamm.AnyBroker)) != 2, true)
	equal(t, must(c.MoveGroup(ctx, "billing", 1)), 1)
	equal(t, must(c.MoveTransactions(ctx, "transfers", 3)), 3)
	_, refusal := c.WaitForGroupOnTopic(ctx, "billing", "orders", 0)
	contains(t, refusal, "topic has no effect")
	contains(t, c.ResetKeeping(ctx, "topics"), "each item of keep")
	ok(c.ResetKeeping(ctx, "users", "acls"))
	ok(c.Reset(ctx))
	equal(t, status(c.Records(ctx, "orders")), 404)
	ok(c.KillNode(ctx, 3))
	contains(t, must(c.Report(ctx, time.Time{})).Text, "not running: 3")
	ok(c.StartNode(ctx, 3))
}

// recorder is a test whose end and output the real test can see.
type recorder struct {
	testing.TB
	log      string
	failed   bool
	cleanups []func()
	isOver   bool
}

func (r *recorder) Cleanup(f func())                { r.cleanups = append(r.cleanups, f) }
func (r *recorder) Failed() bool                    { return r.failed }
func (r *recorder) Error(args ...any)               { r.failed, r.log = true, r.log+fmt.Sprintln(args...) }
func (r *recorder) Logf(format string, args ...any) { r.log += fmt.Sprintf(format, args...) }

// Context is canceled during the cleanup functions, as since Go 1.24.
func (r *recorder) Context() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	if r.TB.Cleanup(cancel); r.isOver {
		cancel()
	}
	return ctx
}

func (r *recorder) end() string {
	r.isOver = true
	for i := len(r.cleanups) - 1; i >= 0; i-- {
		r.cleanups[i]()
	}
	return r.log
}

func TestAFailedTestGetsTheReport(t *testing.T) {
	t.Parallel()
	test := &recorder{TB: t, failed: true}
	c := klamm.Start(test, klamm.Options{Faults: []string{"do=hold,name=first,optional=true"}})
	contains(t, test.end(), "fault rules:\n  fault 1 (first) never applied")
	err := c.Reset(context.Background())
	contains(t, err, "reset got no response")
	equal(t, strings.Contains(err.Error(), "/control/"), false)
}

func TestRulesThatNeverAppliedOnASharedCluster(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	c := must(klamm.Launch(ctx, klamm.Options{Faults: []string{"do=hold,name=start"}}))
	first, second := &recorder{TB: t}, &recorder{TB: t}
	c.Watch(first)
	c.Watch(second)
	must(c.Fault(ctx, klamm.Rule{Do: klamm.Hold, Name: "optional", Optional: true}))
	must(c.Fault(ctx, klamm.Rule{Do: klamm.Hold, Name: "unused"}))
	equal(t, first.end(), "")
	equal(t, strings.Index(second.end(), "fault 3 (unused) never applied"), 0)
	contains(t, second.log, "what klamm saw")
	equal(t, c.Close().Error(), "fault 1 (start) never applied; the brokers saw no request of a client")
	equal(t, c.Close(), nil)
}

func TestAStartThatFailsNamesTheCause(t *testing.T) {
	failure := func(options klamm.Options) error {
		_, err := klamm.Launch(context.Background(), options)
		return err
	}
	contains(t, failure(klamm.Options{Memory: true, DataDir: "d"}), "memory cannot be combined with data_dir")
	script := filepath.Join(t.TempDir(), "klamm")
	t.Setenv("PATH", filepath.Dir(script))
	t.Setenv("KLAMM_EXECUTABLE", script)
	contains(t, failure(klamm.Options{}), "KLAMM_EXECUTABLE names no program")
	t.Setenv("KLAMM_EXECUTABLE", "")
	contains(t, failure(klamm.Options{}), "add its folder to PATH")
	ok(os.WriteFile(script, []byte("#!/bin/sh\nexit 2"), 0o755))
	contains(t, failure(klamm.Options{}), "it must be klamm "+klamm.Version)
	contains(t, failure(klamm.Options{OwnProcess: true}), "ended with exit status 2 before the cluster was ready")
	ok(os.WriteFile(script, []byte("#!/bin/sh\nread a; read b"), 0o755))
	contains(t, failure(klamm.Options{StartTimeout: 50 * time.Millisecond}), "not ready in time")
}

func TestTwentyClustersAndAnApplicationEndWithATestThatIsKilled(t *testing.T) {
	if os.Getenv("IS_KILLED") != "" {
		command := klamm.Command{Args: []string{"sh", "-c", `sleep 300 >"$HELD" & wait`}}
		for range 19 {
			klamm.Start(t)
		}
		must(klamm.Start(t).RunCommand(command))
		fmt.Fprintln(os.Stderr, "ready")
		time.Sleep(time.Hour)
	}
	t.Parallel()
	child := exec.Command(os.Args[0], "-test.run="+t.Name())
	held := filepath.Join(t.TempDir(), "held")
	ok(exec.Command("mkfifo", held).Run())
	child.Env = append(os.Environ(), "IS_KILLED=1", "HELD="+held)
	output := bufio.NewReader(must(child.StderrPipe()))
	ok(child.Start())
	equal(t, must(output.ReadString('\n')), "ready\n")
	pipe := must(os.Open(held))
	defer pipe.Close()
	ok(child.Process.Kill())
	killed := time.Now()
	must(io.ReadAll(pipe)) // this waits until the application's child has ended
	equal(t, time.Since(killed) < time.Minute, true)
	must(io.ReadAll(output)) // klamm has the same standard error, so this waits for its end
	contains(t, child.Wait(), "killed")
}
