package klamm_test

// In these tests the application is wrong, so the user's test must fail.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	klamm "klamm.dev/klamm/clients/go"
)

// failuresOf runs a user's test on a shared cluster, and returns why it has failed.
func failuresOf(t *testing.T, c *klamm.Cluster, body func()) string {
	test := &recorder{TB: t}
	c.Watch(test)
	body()
	failures, _, _ := strings.Cut(test.end(), "what klamm saw")
	return failures
}

func launch(t *testing.T, options klamm.Options) *klamm.Cluster {
	c := must(klamm.Launch(context.Background(), options))
	t.Cleanup(func() { equal(t, c.Close(), nil) })
	return c
}

func TestEachConditionCanFail(t *testing.T) {
	t.Parallel()
	c, ctx := klamm.Start(t, klamm.Options{Topics: []string{"orders:2", "empty"}}), within(t, 5*time.Minute)
	must(c.Produce(ctx, "orders", klamm.Message{Key: "alice", Value: `{"cups":2}`, Partition: klamm.Partition(0)}))
	must(c.Seek(ctx, "billing", "orders", klamm.Earliest))
	must(c.Seek(ctx, "billing", "empty", klamm.Earliest))
	rule := must(c.Fault(ctx, klamm.Rule{Do: klamm.Count, ClientID: "t"}))
	ping(c)
	find := func(ctx context.Context, query klamm.Query, predicates ...func(klamm.Record) bool) error {
		_, err := c.FindRecords(ctx, "orders", query, predicates...)
		return err
	}
	// Each condition holds for 0, and does not hold for 1.
	for name, condition := range map[string]func(ctx context.Context, n int) error{
		"wait.group wait.members": func(ctx context.Context, n int) error {
			_, err := c.WaitForGroup(ctx, "billing", n)
			return err
		},
		"wait.disconnected_ok wait.missing_ok": func(ctx context.Context, n int) error {
			_, err := c.WaitForGroupWith(ctx, "absent", n, klamm.GroupWaitOptions{DisconnectedOK: true, MissingOK: n == 0})
			return err
		},
		"wait.lag": func(ctx context.Context, n int) error { return c.WaitForLag(ctx, "billing", 1-n) },
		"wait.topic": func(ctx context.Context, n int) error {
			return c.WaitForTopicLag(ctx, "billing", []string{"empty", "orders"}[n], 0)
		},
		"wait.records":           func(ctx context.Context, n int) error { return c.WaitForRecords(ctx, "orders", 1+n) },
		"wait.partition":         func(ctx context.Context, n int) error { return c.WaitForPartitionRecords(ctx, "orders", n, 1) },
		"the lag of a partition": func(ctx context.Context, n int) error { return c.WaitForPartitionLag(ctx, "billing", "orders", 1-n, 0) },
		"wait.fault wait.hits": func(ctx context.Context, n int) error {
			_, err := c.WaitForFault(ctx, rule, 1+n)
			return err
		},
		"records.topic records.count": func(ctx context.Context, n int) error { return find(ctx, klamm.Query{Count: 1 + n}) },
		"records.partition": func(ctx context.Context, n int) error {
			return find(ctx, klamm.Query{Count: 1, Partition: klamm.Partition(n)})
		},
		"records.where": func(ctx context.Context, n int) error {
			return find(ctx, klamm.Query{Where: klamm.Args{"key": []any{"alice", nil}[n]}})
		},
		"records.decode": func(ctx context.Context, n int) error {
			_, err := c.FindJSONRecords(ctx, "orders", klamm.Query{Where: klamm.Args{"value": klamm.Args{"cups": 2 + n}}})
			return err
		},
		"a second predicate": func(ctx context.Context, n int) error {
			return find(ctx, klamm.Query{}, func(klamm.Record) bool { return true }, func(r klamm.Record) bool { return r.Partition == n })
		},
	} {
		t.Run(name, func(t *testing.T) {
			equal(t, condition(ctx, 0), nil)
			equal(t, status(nil, condition(within(t, 100*time.Millisecond), 1)), 408)
		})
	}
	t.Run("wait.max_records", func(t *testing.T) {
		ok(c.CheckMaxRecords(ctx, "orders-dlq", 0))
		equal(t, status(nil, c.CheckMaxRecords(ctx, "orders", 0)), 409)
	})
}

// A fatality records the message of t.Fatal, and lets the test go on.
type fatality struct {
	testing.TB
	message string
}

func (f *fatality) Fatal(parts ...any) { f.message = fmt.Sprint(parts...) }

func TestAnExpectationFailsItsTest(t *testing.T) {
	t.Parallel()
	c, ctx := klamm.Start(t, klamm.Options{Topics: []string{"empty"}}), within(t, time.Minute)
	must(c.Produce(ctx, "bills", klamm.Message{Key: []byte{255}, Value: order{2}}))
	bill, hasty := klamm.Args{"key": []byte{255}, "value": order{2}}, klamm.ExpectOptions{Timeout: 100 * time.Millisecond}
	failure := func(topic string, options klamm.ExpectOptions, records ...klamm.Args) string {
		test := &fatality{TB: t}
		c.ExpectWith(test, topic, options, records...)
		return test.message
	}
	t.Run("expect.records", func(t *testing.T) { contains(t, failure("bills", klamm.ExpectOptions{}), `"in_cups": 2`) })
	t.Run("expect.topic", func(t *testing.T) { contains(t, failure("empty", hasty, bill), "0 of 1 expected records") })
	t.Run("expect.during", func(t *testing.T) { contains(t, failure("empty", hasty), "pass during") })
	equal(t, string(c.Expect(t, "bills", bill)[0].Value), `{"in_cups": 2}`)
	held := klamm.ExpectOptions{During: time.Millisecond}
	contains(t, failure("blils", held), "mistyped-topic")
	equal(t, failure("blils", klamm.ExpectOptions{During: time.Millisecond, Allow: []string{"mistyped-topic"}}), "")
	ok(c.Allow(ctx, "mistyped-topic"))
	equal(t, failure("blils", held), "")
}

func TestEachRequestFilterCanFail(t *testing.T) {
	t.Parallel()
	c, ctx := klamm.Start(t, klamm.Options{Brokers: 2}), within(t, 5*time.Minute)
	ping(c)
	equal(t, len(must(c.Requests(ctx, klamm.RequestQuery{API: "ApiVersions", ClientID: "t", Node: 1})).Requests), 1)
	for name, query := range map[string]klamm.RequestQuery{
		"requests.api": {API: "Produce"}, "requests.topic": {Topic: "orders"}, "requests.group": {Group: "billing"},
		"requests.client_id": {ClientID: "other"}, "requests.node": {Node: 2}, "requests.since": {Since: time.Now().Add(time.Second)},
	} {
		t.Run(name, func(t *testing.T) { equal(t, len(must(c.Requests(ctx, query)).Requests), 0) })
	}
}

// This test is not parallel, because it replaces the standard error.
func TestAnIncompleteRequestLogIsNotSilent(t *testing.T) {
	c, ctx := klamm.Start(t), within(t, 5*time.Minute)
	connection := must(net.Dial("tcp", c.BootstrapServers()[0]))
	defer connection.Close()
	// These ApiVersions requests have client ids of 32,000 bytes, and so overflow the log.
	request := "\x00\x00\x7d\x0a\x00\x12\x00\x00\x00\x00\x00\x01\x7d\x00" + strings.Repeat("t", 32000)
	for range 150 {
		must(connection.Write([]byte(request)))
		must(connection.Read(make([]byte, 4096)))
	}
	query := func(complete klamm.Completeness) (klamm.RequestLog, error) {
		return c.RequestsWith(ctx, klamm.RequestQuery{ClientID: "other"}, complete)
	}
	t.Run("requests.complete", func(t *testing.T) { equal(t, status(query(klamm.Required)), 409) })
	equal(t, status(query(0)), 409)
	equal(t, standardError(t, func() { must(query(klamm.NotRequired)) }), "")
}

func TestAnUnusedRuleFailsItsOwnTest(t *testing.T) {
	t.Parallel()
	c, ctx := launch(t, klamm.Options{}), within(t, 5*time.Minute)
	for name, rule := range map[string]klamm.Rule{
		"fault.error": {Do: klamm.Fail, Error: "NOT_ENOUGH_REPLICAS"}, "fault.lose_request": {Do: klamm.LoseRequest},
		"fault.lose_response": {Do: klamm.LoseResponse}, "fault.delay": {Do: klamm.Delay, Delay: time.Second},
		"fault.hold": {Do: klamm.Hold}, "fault.count": {Do: klamm.Count}, "fault.drop": {Do: klamm.Drop},
		"fault.close": {Do: klamm.Close}, "fault.cut": {Do: klamm.Cut, Bytes: 1}, "fault.garble": {Do: klamm.Garble, Bytes: 1},
		"fault.throttle": {Do: klamm.Throttle, BytesPerS: 1}, "fault.run": {Do: klamm.Run, Control: "note x"},
		"fault.corrupt": {Do: klamm.Corrupt},
	} {
		rule.API, rule.Name = "Fetch", name
		contains(t, failuresOf(t, c, func() { must(c.Fault(ctx, rule)) }), "("+name+") never applied")
	}
	contains(t, failuresOf(t, c, func() { ok(c.Control(ctx, "fault", klamm.Args{"do": "hold"}, nil)) }), "never applied")
	contains(t, failuresOf(t, c, func() {
		must(c.Fault(ctx, klamm.Rule{Do: klamm.Run, ClientID: "t", Control: "fault hold api=Produce name=added"}))
		ping(c)
		ok(c.Reset(ctx))
	}), "(added) never applied")

	equal(t, failuresOf(t, c, func() { // this test may expect no hit
		var added klamm.RuleState
		ok(c.Control(ctx, "fault", klamm.Args{"do": "count"}, &added))
		must(c.WaitForFault(ctx, added.ID, 0))
	}), "")
	equal(t, failuresOf(t, c, func() {
		ok(c.Control(ctx, "fault", klamm.Args{"do": "count"}, nil))
		must(c.Report(ctx, time.Time{}))
	}), "")

	// Only a test that passes can leave a rule for later tests.
	failuresOf(t, c, func() {
		must(c.Fault(ctx, klamm.Rule{Do: klamm.Hold, API: "Produce", Optional: true}))
		must(c.Fault(ctx, klamm.Rule{Do: klamm.Hold, API: "Produce"}))
	})
	equal(t, failuresOf(t, c, func() { must(c.Fault(ctx, klamm.Rule{Do: klamm.Count})); ping(c) }), "")
	var left struct{ Rules []klamm.RuleState }
	ok(c.Control(ctx, "clear", nil, &left))
	equal(t, []any{len(left.Rules), left.Rules[0].Hits}, []any{1, 1})

	test := &recorder{TB: t}
	klamm.Start(test, klamm.Options{Rules: []klamm.Rule{{Do: klamm.Hold, Name: "startup"}}})
	contains(t, test.end(), "(startup) never applied")
}

func TestAFailureDuringShutdownFailsTheTest(t *testing.T) {
	t.Parallel()
	c, lost := launch(t, klamm.Options{}), errors.New("the last commit has failed")
	for action, want := range map[string]string{
		"'echo panic: lost; exit 1'": "exit status 1 after SIGTERM", "'kill -KILL $$'": "killed after SIGTERM", "'exit 0'": "", "'exit 143'": "", "'exit 241'": "", "-": "",
		"'echo signal: terminated; exit 1'": "", // as "go run" does
	} {
		failures := failuresOf(t, c, func() {
			awaitOutput(t, must(c.RunCommand(shell("trap "+action+" TERM; (echo ready; exec sleep 300) & wait"))), "ready")
		})
		equal(t, failures == "", want == "")
		contains(t, failures, want)
	}
	for err, isFailure := range map[error]bool{
		lost: true, fmt.Errorf("serve: %w", errors.Join(context.Canceled, lost)): true,
		errors.Join(context.Canceled, nil): false, fmt.Errorf("%w: %w", errors.New("stopped"), context.Canceled): false,
	} {
		failures := failuresOf(t, c, func() { c.Run(func(ctx context.Context) error { <-ctx.Done(); return err }) })
		equal(t, strings.Contains(failures, "has crashed"), isFailure)
	}
}

func TestACrashHidesTheCommandsSecrets(t *testing.T) {
	t.Parallel()
	words := []string{"false", "pg://u:a@db", "--pwd", "b", "DB_PASS=c", "--api-key", "d", "auth.mode=e"}
	crash := must(klamm.Start(t).RunCommand(klamm.Command{Args: words})).Wait(within(t, time.Minute))
	contains(t, crash, "`false pg://u:<hidden>@db --pwd <hidden> DB_PASS=<hidden> --api-key <hidden> auth.mode=e`")
}

type skipped struct{ *recorder }

func (skipped) Skipped() bool { return true }

func TestASharedApplicationFailsTheTestDuringWhichItCrashed(t *testing.T) {
	t.Parallel()
	c, crash := launch(t, klamm.Options{}), make(chan error)
	shared := c.Run(func(context.Context) error { return <-crash })
	breakIt := func() {
		crash <- errors.New("broken")
		for shared.IsRunning() {
			time.Sleep(time.Millisecond)
		}
	}
	contains(t, failuresOf(t, c, breakIt), "has crashed: broken")

	ok(shared.Restart(context.Background()))
	equal(t, failuresOf(t, c, func() {
		t.Run("subtest", func(t *testing.T) { contains(t, failuresOf(t, c, breakIt), "has crashed: broken") })
	}), "")

	ok(shared.Restart(context.Background()))
	test := skipped{&recorder{TB: t}}
	c.Watch(test)
	breakIt()
	equal(t, test.end(), "")
	contains(t, failuresOf(t, c, func() {}), "has crashed: broken")
}

// This test is not parallel, because it replaces the standard error.
func TestDeferAndRecoverCannotHideAFailedCheck(t *testing.T) {
	c, ctx := klamm.Start(t), within(t, 5*time.Minute)
	recovering := func(body func()) func() {
		return func() {
			defer func() { equal(t, recover(), "the test's own panic") }()
			body()
		}
	}
	rule := klamm.Rule{Do: klamm.Count, ClientID: "absent"}
	shared := launch(t, klamm.Options{})
	failures := failuresOf(t, shared, recovering(func() {
		defer shared.Clear(ctx, must(shared.Fault(ctx, rule)))
		panic("the test's own panic")
	}))
	equal(t, strings.Contains(failures, "never applied"), true)
	printed := standardError(t, recovering(func() {
		defer c.Close()
		must(c.Fault(ctx, rule))
		defer c.Run(func(context.Context) error { return errors.New("broken") }).Stop(ctx)
		panic("the test's own panic")
	}))
	equal(t, strings.Contains(printed, "never applied"), true)
	equal(t, strings.Contains(printed, "broken"), true)
	equal(t, standardError(t, func() { defer klamm.Start(t).Close() }), "")
}

func TestAFailedConnectionIsAmongTheErrors(t *testing.T) {
	t.Parallel()
	c := klamm.Start(t)
	connection := must(net.Dial("tcp", c.BootstrapServers()[0]))
	defer connection.Close()
	must(connection.Write([]byte("GET / HTTP/1.1\r\n\r\n")))
	_, _ = io.ReadAll(connection) // until the broker closes or resets it
	lines := must(c.Report(within(t, time.Minute), time.Time{})).Errors
	equal(t, len(lines), 1)
	equal(t, lines[0].API, "connection")
}
