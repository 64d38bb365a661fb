package klamm_test

// The checks that hold for a time, or that wait for replicas, can fail.

import (
	"testing"
	"time"

	klamm "klamm.dev/klamm/clients/go"
)

func TestAHeldCheckSeesALateRecord(t *testing.T) {
	t.Parallel()
	c, ctx := klamm.Start(t), within(t, 5*time.Minute)
	equal(t, c.CheckMaxRecordsDuring(ctx, "dead", 0, 50*time.Millisecond), nil)
	contains(t, c.CheckMaxRecordsDuring(ctx, "dead", 0, time.Hour), "the context ends before")
	written := make(chan klamm.Produced)
	time.AfterFunc(200*time.Millisecond, func() { written <- must(c.Produce(ctx, "dead", "late")) })
	t.Run("wait.during", func(t *testing.T) { equal(t, status(nil, c.CheckMaxRecordsDuring(ctx, "dead", 0, 2*time.Minute)), 409) })
	<-written
}

func TestTheWaitForReplicasCanFail(t *testing.T) {
	t.Parallel()
	c, ctx := klamm.Start(t, klamm.Options{Brokers: 2}), within(t, 5*time.Minute)
	ok(c.CreateTopic(ctx, "copied", klamm.TopicOptions{ReplicationFactor: 2}))
	equal(t, c.WaitForInSync(ctx, "copied"), nil)
	must(c.PauseNodeWith(ctx, 2, klamm.FailureOptions{NoFailover: true}))
	t.Run("wait.in_sync", func(t *testing.T) { equal(t, status(nil, c.WaitForInSync(within(t, 100*time.Millisecond), "")), 408) })
}

func TestALongDurationIsNotTakenForMilliseconds(t *testing.T) {
	c, ctx := klamm.Start(t), within(t, 5*time.Minute)
	equal(t, standardError(t, func() {
		must(c.Advance(ctx, 50*time.Minute))
		must(c.Advance(ctx, time.Microsecond))
	}), "")
}
