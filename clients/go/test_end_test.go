package klamm_test

// What happens at the end of a test: checks are repeated, an outage ends, and warnings can fail it.

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	klamm "klamm.dev/klamm/clients/go"
)

// writeLate delivers a record of the year 1970, as a client does that has made it before a check.
func writeLate(c *klamm.Cluster, topic string) {
	number := func(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }
	batch := must(hex.DecodeString("00000000000000000000003cffffffff02da9bb46a00000000000000000000000003e800000000000003e8ffffffffffffffffffffffffffff000000011400000001086c61746500"))
	// Produce v3 without a client id and a transaction, with acks=1, for one topic and its partition 0.
	head := must(hex.DecodeString("0000000300000001ffffffff00010000753000000001"))
	request := slices.Concat(head, number(len(topic))[2:], []byte(topic), number(1), number(0), number(len(batch)), batch)
	connection := must(net.Dial("tcp", c.BootstrapServers()[0]))
	defer connection.Close()
	must(connection.Write(append(number(len(request)), request...)))
	must(connection.Read(make([]byte, 1)))
}

func TestWarningsCanFailTheirTest(t *testing.T) {
	t.Setenv("KLAMM_FAIL_ON_WARNINGS", "1")
	c, ctx := launch(t, klamm.Options{Topics: []string{"dead", "other"}}), within(t, 5*time.Minute)

	must(c.PauseNodeWith(ctx, 1, klamm.FailureOptions{NoFailover: true}))
	contains(t, failuresOf(t, c, func() { ok(c.Reset(ctx)) }), "ended the pause of node 1")
	equal(t, failuresOf(t, c, func() {
		must(c.PauseNodeWith(ctx, 1, klamm.FailureOptions{NoFailover: true}))
		ok(c.Reset(ctx))
	}), "")

	contains(t, failuresOf(t, c, func() {
		c.Run(func(ctx context.Context) error {
			<-ctx.Done()
			writeLate(c, "dead")
			return nil
		})
		ok(c.CheckMaxRecords(ctx, "dead", 0))
	}), "klamm has warned")

	failed := &recorder{TB: t, failed: true}
	c.Watch(failed)
	must(c.Records(ctx, "other"))
	writeLate(c, "other")
	equal(t, strings.Contains(failed.end(), "klamm has warned"), false)
	equal(t, must(c.Recheck(ctx, "")), klamm.Rechecked{})

	attached := must(klamm.Connect(ctx, c.ControlURL()))
	contains(t, failuresOf(t, attached, func() {
		defer attached.Close()
		must(attached.FindRecords(ctx, "dead", klamm.Query{Where: klamm.Args{}}))
	}), "where is empty")

	must(c.FindRecords(ctx, "dead", klamm.Query{Where: klamm.Args{}}))
	t.Run("skipped", func(t *testing.T) {
		c.Watch(t)
		t.SkipNow()
	})
	contains(t, failuresOf(t, c, func() {}), "where is empty")

	attached = must(klamm.Connect(ctx, c.ControlURL()))
	ok(attached.CheckMaxRecords(ctx, "other", 1))
	writeLate(c, "other")
	contains(t, attached.Close(), "klamm has warned")

	t.Setenv("KLAMM_FAIL_ON_WARNINGS", "yes")
	_, err := klamm.Connect(ctx, c.ControlURL())
	contains(t, err, `KLAMM_FAIL_ON_WARNINGS must be 1, true, 0 or false, not "yes"`)
}

func TestParallelTestsGetOnlyWhatTheirOwnCallsHaveCaused(t *testing.T) {
	t.Setenv("KLAMM_FAIL_ON_WARNINGS", "1")
	shared, ctx := launch(t, klamm.Options{Brokers: 3, Topics: []string{"other"}}), within(t, 5*time.Minute)
	ok(shared.CreateTopic(ctx, "dead", klamm.TopicOptions{}))
	must(shared.MoveLeader(ctx, "dead", 0, 1)) // writeLate uses the first broker
	var ready sync.WaitGroup
	tests := map[string]*recorder{}
	for name, body := range map[string]func(c *klamm.Cluster){
		"early": func(c *klamm.Cluster) {
			ok(c.CheckMaxRecords(ctx, "dead", 0))
			writeLate(c, "dead")
		},
		"unused": func(c *klamm.Cluster) { must(c.Fault(ctx, klamm.Rule{Do: klamm.Count, API: "EndTxn"})) },
		"crash":  func(c *klamm.Cluster) { c.Run(func(context.Context) error { return errors.New("broken") }) },
		"clean": func(c *klamm.Cluster) {
			must(c.Produce(ctx, "other", "tea"))
			ok(c.WaitForRecords(ctx, "other", 1))
		},
	} {
		tests[name] = &recorder{TB: t}
		own := shared.Watch(tests[name])
		ready.Add(1)
		go func() { defer ready.Done(); body(own) }()
	}
	ready.Wait()
	ended := func(name string) string {
		failures, _, _ := strings.Cut(tests[name].end(), "what klamm saw")
		return strings.Join(regexp.MustCompile("too early|never applied|broken|warned").FindAllString(failures, -1), ", ")
	}
	equal(t, ended("early"), "warned, too early")

	tests["pausing"] = &recorder{TB: t}
	must(shared.Watch(tests["pausing"]).PauseNodeWith(ctx, 3, klamm.FailureOptions{NoFailover: true}))
	isPaused := func() bool { return strings.Contains(must(shared.Report(ctx, time.Time{})).Text, "node 3 is paused") }
	equal(t, []any{ended("clean"), ended("unused"), isPaused()}, []any{"", "never applied", true})
	equal(t, []any{ended("pausing"), isPaused(), ended("crash")}, []any{"", false, "broken"})
	equal(t, strings.Contains(tests["unused"].log, "produce topic=other"), false)
}

func TestAWarningIsOnlyPrintedByDefault(t *testing.T) {
	t.Setenv("KLAMM_FAIL_ON_WARNINGS", "0")
	c, ctx := launch(t, klamm.Options{}), within(t, 5*time.Minute)
	must(c.PauseNodeWith(ctx, 1, klamm.FailureOptions{NoFailover: true}))
	contains(t, standardError(t, func() { equal(t, failuresOf(t, c, func() { ok(c.Reset(ctx)) }), "") }), "ended the pause")
}

func TestOnlyATestThatHasPassedLeavesItsOutage(t *testing.T) {
	t.Parallel()
	c, ctx := launch(t, klamm.Options{}), within(t, 5*time.Minute)
	run := func(t *testing.T, hasFailed bool, cause func()) bool {
		test := &recorder{TB: t, failed: hasFailed}
		c.Watch(test)
		cause()
		test.end()
		return status(c.EndOutage(ctx)) == 409 // all nodes are running
	}
	outage := func() { must(c.Outage(ctx)) }
	equal(t, []bool{run(t, true, outage), run(t, false, outage), run(t, true, func() { ok(c.KillNode(ctx, 1)) })}, []bool{true, false, true})
	attached, test := must(klamm.Connect(ctx, c.ControlURL())), &recorder{TB: t, failed: true}
	attached.Watch(test)
	must(attached.Outage(ctx))
	ok(attached.Close())
	test.end()
	equal(t, status(c.EndOutage(ctx)), 409)

	c.Watch(t)
	t.Run("subtest", func(t *testing.T) { equal(t, run(t, true, outage), true) })
}

func TestResetKeepingTopicsAndSettlements(t *testing.T) {
	t.Parallel()
	c, ctx := klamm.Start(t, klamm.Options{Groups: []string{"workers:share"}}), within(t, 5*time.Minute)
	must(c.Produce(ctx, "kept", "tea"))
	ok(c.ResetKeepingTopics(ctx))
	equal(t, must(c.Records(ctx, "kept")), []klamm.Record{})
	equal(t, must(c.Settlements(ctx, "workers", "")), klamm.Settlements{Group: "workers", Records: []klamm.Settlement{}})
}

func TestATimeoutNamesAnApplicationThatHasEnded(t *testing.T) {
	t.Parallel()
	c, ctx := klamm.Start(t), within(t, 5*time.Minute)
	timeout := func() string {
		_, err := c.FindRecords(within(t, 50*time.Millisecond), "absent", klamm.Query{}, func(klamm.Record) bool { return true })
		return err.Error()
	}
	application := c.Run(func(context.Context) error { return nil })
	ok(application.Wait(ctx))
	contains(t, timeout(), "has ended without an error")
	ok(application.Stop(ctx))
	equal(t, strings.Contains(timeout(), "has ended"), false)
}

func TestOutputThatWasCutSaysSo(t *testing.T) {
	c, ctx := klamm.Start(t), within(t, 5*time.Minute)
	for size, isCut := range map[string]bool{"5000000": true, "1": false} {
		application := must(c.RunCommand(shell("head -c " + size + ` /dev/zero | tr '\0' ' '; echo`)))
		ok(application.Wait(ctx))
		equal(t, strings.Contains(standardError(t, func() { application.Output() }), "lacks its beginning"), isCut)
	}
}

// A hooked test calls a function when klamm first asks for its outcome, which is while it ends.
type hooked struct {
	*recorder
	once      sync.Once
	meanwhile func()
}

func (h *hooked) Failed() bool {
	h.once.Do(h.meanwhile)
	return h.recorder.Failed()
}

func TestTheEndOfATestLeavesTheApplicationsOfOtherTests(t *testing.T) {
	t.Parallel()
	shared := launch(t, klamm.Options{})
	broken := func(ctx context.Context) error {
		<-ctx.Done()
		return errors.New("broken")
	}

	beginning := &recorder{TB: t}
	ending := &hooked{recorder: &recorder{TB: t}, meanwhile: func() { shared.Watch(beginning).Run(broken) }}
	shared.Watch(ending)
	equal(t, ending.end(), "")
	contains(t, beginning.end(), "broken")

	last := &recorder{TB: t}
	shared.Watch(last)
	ending = &hooked{recorder: &recorder{TB: t}, meanwhile: func() { equal(t, last.end(), "") }}
	shared.Watch(ending).Run(broken)
	contains(t, ending.end(), "broken")
}

func TestTheRulesOfAClosedAttachmentCountAsChecked(t *testing.T) {
	t.Setenv("KLAMM_FAIL_ON_WARNINGS", "1")
	owner, ctx := launch(t, klamm.Options{}), within(t, 5*time.Minute)
	attached := must(klamm.Connect(ctx, owner.ControlURL()))
	equal(t, failuresOf(t, attached, func() {
		must(attached.Fault(ctx, klamm.Rule{Do: klamm.Count, Optional: true}))
		ok(errors.Join(attached.Close(), owner.Close()))
	}), "")
}
