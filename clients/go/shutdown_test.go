package klamm_test

// These tests are not parallel, because they replace the standard error.

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	klamm "klamm.dev/klamm/clients/go"
)

func verdictOfStop(t *testing.T, application *klamm.Application) string {
	var err error
	warnings := standardError(t, func() { err = application.Stop(within(t, time.Minute)) })
	if err != nil {
		return "failed"
	} else if strings.Contains(warnings, "may have failed") {
		return "doubtful"
	}
	return "clean"
}

func TestTheSharedTableOfShutdowns(t *testing.T) {
	var cases []struct {
		Name, Before, After, Verdict string
		Status                       int
		Expected                     *int
	}
	ok(json.Unmarshal(must(os.ReadFile("testdata/shutdowns.json")), &cases))
	c := klamm.Start(t)
	for _, each := range cases {
		words := []string{"sh", "testdata/shutdown.sh", each.Before, each.After, strconv.Itoa(each.Status)}
		application := must(c.RunCommand(klamm.Command{Args: words, StopStatus: each.Expected}))
		awaitOutput(t, application, "ready")
		equal(t, each.Name+": "+verdictOfStop(t, application), each.Name+": "+each.Verdict)
	}
}

func TestTheLagDecidesAboutACanceledCall(t *testing.T) {
	c, ctx := klamm.Start(t), within(t, time.Minute)
	must(c.Produce(ctx, "orders", "tea", "milk"))
	ok(c.Control(ctx, "seek", klamm.Args{"group": "unrelated", "topic": "orders", "to": "earliest"}, nil))
	for _, verdict := range []string{"doubtful", "clean"} { // each run commits one of the two records
		application := c.Run(func(ctx context.Context) error {
			err := idle(ctx)
			consumer := must(c.RunCommand(shell(`"$KLAMM_EXECUTABLE" consume orders --group billing --from-beginning -n 1`)))
			ok(consumer.Wait(within(t, time.Minute)))
			return fmt.Errorf("final commit failed: %w", err)
		})
		equal(t, verdictOfStop(t, application), verdict)
	}
	for _, format := range []string{"poll: %v", "poll: [{ -1 %v}]"} {
		application := c.Run(func(ctx context.Context) error { return fmt.Errorf(format, idle(ctx)) })
		equal(t, verdictOfStop(t, application), "clean")
	}
}

func TestAKilledMemberCountsIfTheTestSaysSo(t *testing.T) {
	c, ctx := klamm.Start(t), within(t, time.Minute)
	must(c.Produce(ctx, "orders", "tea"))
	application := must(c.RunCommand(shell(`exec "$KLAMM_EXECUTABLE" consume orders --group killed`)))
	must(c.WaitForGroup(ctx, "killed", 1))
	ok(application.Kill())
	must(c.WaitForGroupWith(ctx, "killed", 1, klamm.GroupWaitOptions{DisconnectedOK: true}))
}

func TestAConsumerThatHasLeftBeforeTheStopGetsAWarning(t *testing.T) {
	c := klamm.Start(t)
	must(c.Produce(within(t, time.Minute), "orders", "tea"))
	application := must(c.RunCommand(shell(`"$KLAMM_EXECUTABLE" consume orders --group leaving --from-beginning -n 1; echo Error; echo "  at ready"; exec sleep 300`)))
	awaitOutput(t, application, "ready")
	equal(t, verdictOfStop(t, application), "doubtful")
}
