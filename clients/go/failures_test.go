package klamm_test

import (
	"net"
	"strings"
	"testing"
	"time"

	klamm "klamm.dev/klamm/clients/go"
)

func TestOnlyTheFailuresOfATestEndWithIt(t *testing.T) {
	t.Parallel()
	c, ctx := launch(t, klamm.Options{Brokers: 3, Secure: "tls"}), within(t, 5*time.Minute)
	equal(t, must(c.PauseNodeWith(ctx, 3, klamm.FailureOptions{NoFailover: true})), klamm.NodeState{ID: 3, IsRunning: true, State: "paused"})
	equal(t, failuresOf(t, c, func() {
		must(c.RotateCertificates(ctx, true))
		equal(t, must(c.IsolateNodeWith(ctx, 2, klamm.FailureOptions{NoFailover: true})).State, "isolated")
	}), "")
	equal(t, must(c.Recover(ctx)), klamm.Recovered{Nodes: []int{3}})
}

func TestTheAddressesFollowARelocation(t *testing.T) {
	t.Parallel()
	c, ctx := klamm.Start(t, klamm.Options{Topics: []string{"jobs"}, Groups: []string{"workers:share"}}), within(t, 5*time.Minute)
	before := c.BootstrapServers()[0]
	ok(c.Control(ctx, "node", klamm.Args{"id": 1, "do": "relocate"}, nil))
	after := c.BootstrapServers()[0]
	equal(t, []any{after == before, c.Nodes()[0].Address, c.ClientConfig()["bootstrap.servers"]}, []any{false, after, after})
	ok(must(net.Dial("tcp", after)).Close())
	equal(t, status(c.SeekWith(ctx, "workers", "jobs", klamm.AllPartitions, klamm.Earliest, klamm.SeekOptions{Type: klamm.ClassicGroup})), 409)
}

func TestEachStartOfACommandGetsAddressesThatWork(t *testing.T) {
	t.Parallel()
	c, ctx := klamm.Start(t, klamm.Options{Brokers: 2, Registry: klamm.FreePort}), within(t, 5*time.Minute)
	application := must(c.RunCommand(shell("echo {bootstrap_servers} $KAFKA_BOOTSTRAP_SERVERS $SCHEMA_REGISTRY_URL")))
	ok(application.Wait(ctx))
	ok(c.Control(ctx, "node", klamm.Args{"id": 2, "do": "relocate"}, nil))
	must(c.PauseNodeWith(ctx, 1, klamm.FailureOptions{NoFailover: true}))
	ok(application.Restart(ctx))
	ok(application.Wait(ctx))
	servers, registries := strings.Join(c.BootstrapServers(), ","), must(klamm.Connect(ctx, c.ControlURL())).Services().Registry
	equal(t, strings.Fields(application.Output()), []string{servers, servers, strings.Split(registries, ",")[1]})
}
