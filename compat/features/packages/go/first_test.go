package shop

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	klamm "klamm.dev/klamm/clients/go"
)

func TestAnOrderArrives(t *testing.T) {
	cluster := klamm.Start(t, klamm.Options{Topics: []string{"orders"}})
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.BootstrapServers()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	order := &kgo.Record{Topic: "orders", Value: []byte("tea")}
	if err := client.ProduceSync(t.Context(), order).FirstErr(); err != nil {
		t.Fatal(err)
	}
}
