package klamm_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	klamm "klamm.dev/klamm/clients/go"
)

func idle(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func shell(script string) klamm.Command { return klamm.Command{Args: []string{"sh", "-c", script}} }

func awaitOutput(t *testing.T, application *klamm.Application, text string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !strings.Contains(application.Output(), text); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the output %q lacks %q", application.Output(), text)
		}
	}
}

func TestApplications(t *testing.T) {
	t.Parallel()
	c := must(klamm.Launch(context.Background(), klamm.Options{Topics: []string{"orders"}}))
	defer c.Close()
	ctx, broken := within(t, 5*time.Minute), errors.New("broken")
	hasCrashed := func(application *klamm.Application) {
		for application.IsRunning() {
			time.Sleep(time.Millisecond)
		}
	}

	t.Run("a crash ends the current or next wait, once", func(t *testing.T) {
		c.Watch(t)
		c.Run(func(context.Context) error { time.Sleep(50 * time.Millisecond); return broken })
		equal(t, errors.Is(c.WaitForRecords(ctx, "orders", 1), broken), true)
		hasCrashed(c.Run(func(context.Context) error { panic("on purpose") }))
		_, err := c.FindRecords(ctx, "orders", klamm.Query{}, func(klamm.Record) bool { return true })
		contains(t, err, "has crashed: panic: on purpose")
		must(c.RunCommand(shell("echo last words >&2; exit 3")))
		_, err = c.FindRecords(ctx, "orders", klamm.Query{Count: 1})
		contains(t, err, "exit status 3. Its last output:\nlast words")
		contains(t, must(c.Report(ctx, time.Time{})).Causes[0], "has crashed: broken")
		contains(t, fmt.Sprint(must(c.Report(ctx, time.Time{})).Causes), "Its last output: last words")
		_, err = c.RunCommand(klamm.Command{Args: []string{"/absent"}})
		contains(t, err, "cannot run /absent")
	})

	t.Run("a function stops and restarts", func(t *testing.T) {
		application := c.Run(idle)
		contains(t, application.Kill(), "Kill needs a command")
		ok(application.Restart(ctx))
		contains(t, application.Wait(within(t, time.Millisecond)), "is still running")
		ok(application.Stop(ctx))
		contains(t, must(c.Report(ctx, time.Time{})).Text, "the test stops the application go_test.idle")
	})

	t.Run("a command is killed, restarted and stopped with its children", func(t *testing.T) {
		folder := t.TempDir()
		ok(exec.Command("mkfifo", filepath.Join(folder, "held")).Run())
		child := `trap 'sleep 0.1; echo closed; exit' TERM; echo "$KAFKA_BOOTSTRAP_SERVERS $OWN $0"; sleep 300 >held & wait`
		application := must(c.RunCommand(klamm.Command{
			Args: []string{"sh", "-c", `sh -c "$CHILD" {bootstrap_servers} & wait`},
			Env:  map[string]string{"CHILD": child, "OWN": "{bootstrap_servers}"}, Dir: folder,
		}))
		for _, isKilled := range []bool{true, false} {
			pipe, servers := must(os.Open(filepath.Join(folder, "held"))), c.BootstrapServers()[0]
			if isKilled {
				ok(application.Kill())
			} else {
				ok(application.Stop(ctx))
			}
			must(io.ReadAll(pipe)) // this waits until sleep has ended
			ok(errors.Join(pipe.Close(), ctx.Err()))
			contains(t, application.Output(), servers+" "+servers+" "+servers)
			equal(t, strings.Contains(application.Output(), "closed"), !isKilled)
			if pid := application.PID(); isKilled {
				ok(application.Restart(ctx))
				equal(t, application.PID() != pid, true)
			}
		}
		stubborn := must(c.RunCommand(shell("trap '' TERM; echo ready; sleep 300")))
		awaitOutput(t, stubborn, "ready")
		contains(t, c.WaitForRecords(within(t, 50*time.Millisecond), "orders", 1), "sleep 300`:\nready")
		contains(t, stubborn.Stop(within(t, 50*time.Millisecond)), "it has not exited after SIGTERM, and was killed")
		ok(must(c.RunCommand(shell("exit 0"))).Wait(ctx))
	})

	t.Run("the report hides a command's secrets", func(t *testing.T) {
		words := []string{"true", "--password", "a", "-Dsasl.jaas.config=b=c", "--set=API_TOKEN=d", "--topic", "tokens"}
		ok(must(c.RunCommand(klamm.Command{Args: words})).Wait(ctx))
		shown := "`true --password <hidden> -Dsasl.jaas.config=<hidden> --set=API_TOKEN=<hidden> --topic tokens` starts"
		contains(t, must(c.Report(ctx, time.Time{})).Timeline, shown)
	})

	t.Run("an error hides the secrets in a command's name and output", func(t *testing.T) {
		words := []string{"sh", "-c", `echo "$0"; seq 1000 | xargs; exit 1`, "api_key: LEAK x"}
		crash := must(c.RunCommand(klamm.Command{Args: words})).Wait(ctx)
		contains(t, crash, "api_key: <hidden> x` has crashed")
		contains(t, crash, "output:\napi_key: <hidden> x\n1 2 ")
		contains(t, crash, " 999 1000")
	})

	t.Run("an unseen crash and a rule's failed control fail the test", func(t *testing.T) {
		test := &recorder{TB: t}
		c.Watch(test)
		own := c.Run(idle)
		hasCrashed(c.Run(func(context.Context) error { return broken }))
		must(c.Fault(ctx, klamm.Rule{Do: klamm.Run, ClientID: "t", Control: "delete_topic absent", Optional: true}))
		ping(c)
		failures, _, _ := strings.Cut(test.end(), "what klamm saw")
		contains(t, failures, "has crashed: broken")
		contains(t, failures, "its control failed")
		equal(t, own.IsRunning(), false)
	})

	t.Run("a reset keeps the report of a failed test", func(t *testing.T) {
		for _, isInCleanup := range []bool{false, true} {
			test := &recorder{TB: t, failed: true}
			c.Watch(test)
			must(c.Produce(ctx, "extra", "tea"))
			own := c.Run(idle)
			test.isOver = isInCleanup
			ok(c.Reset(ctx))
			equal(t, own.IsRunning(), !isInCleanup)
			contains(t, test.end(), "extra: 1 record in 1 partition")
		}
	})

	t.Run("applications end with the cluster", func(t *testing.T) {
		shared := c.Run(func(ctx context.Context) error { <-ctx.Done(); return broken })
		test := &recorder{TB: t}
		c.Watch(test)
		equal(t, test.end(), "")
		equal(t, errors.Is(c.Close(), broken), true)
		contains(t, shared.Restart(ctx), "the cluster is closed")
		contains(t, c.Run(idle).Wait(ctx), "the cluster is closed")
	})
}
