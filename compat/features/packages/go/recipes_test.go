// Three recipes of the manual with franz-go. Each test fails without the line that is marked "the point".
package shop

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	klamm "klamm.dev/klamm/clients/go"
)

type shop struct {
	*testing.T
	ctx     context.Context
	cluster *klamm.Cluster
	charged []string
}

func open(t *testing.T) *shop {
	cluster := klamm.Start(t, klamm.Options{Topics: []string{"orders"}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return &shop{T: t, ctx: ctx, cluster: cluster}
}

func (s *shop) must(_ any, err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *shop) client(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(s.cluster.BootstrapServers()...))...)
	s.must(client, err)
	return client
}

func (s *shop) order(values ...string) {
	producer := s.client() // the point of "a lost response": without kgo.DisableIdempotentWrite()
	defer producer.Close()
	for _, value := range values {
		s.must(producer.ProduceSync(s.ctx, &kgo.Record{Topic: "orders", Value: []byte(value)}).First())
	}
}

func (s *shop) consumer(id string) *kgo.Client {
	return s.client(kgo.ClientID(id), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())) // the point of "retention"
}

// bill is the application. It returns, as if it had died, at the order "fatal".
func (s *shop) bill(ctx context.Context, consumer *kgo.Client, fatal string) {
	for ctx.Err() == nil {
		for _, record := range consumer.PollFetches(ctx).Records() {
			if string(record.Value) == fatal {
				return
			}
			s.charged = append(s.charged, string(record.Value))
			_ = consumer.CommitRecords(ctx, record) // the point of "a dead member": after the work
		}
	}
}

// catchUp runs the application until it has billed all orders, with those that it gets meanwhile.
func (s *shop) catchUp(meanwhile ...string) {
	consumer, done := s.consumer("billing"), make(chan struct{})
	ctx, cancel := context.WithCancel(s.ctx)
	defer func() { cancel(); <-done; consumer.Close() }()
	go func() { s.bill(ctx, consumer, ""); close(done) }()
	s.must(s.cluster.WaitForGroup(ctx, "billing", 1))
	s.order(meanwhile...)
	s.must(nil, s.cluster.WaitForLag(ctx, "billing", 0))
}

func (s *shop) expectAllCharged() {
	if !slices.Equal(s.charged, []string{"tea", "milk", "rice"}) {
		s.Errorf("charged %v", s.charged)
	}
}

func TestALostResponse(t *testing.T) {
	s := open(t)
	s.must(s.cluster.Fault(s.ctx, klamm.Rule{Do: klamm.LoseResponse, API: "Produce", Topic: "orders"}))
	s.order("tea")
	if records, err := s.cluster.Records(s.ctx, "orders"); len(records) != 1 {
		t.Errorf("got %v, %v", records, err)
	}
}

func TestADeadMember(t *testing.T) {
	s := open(t)
	s.order("tea", "milk", "rice")
	first := s.consumer("first")
	defer first.Close()
	defer s.cluster.ClearAll(s.ctx)
	s.bill(s.ctx, first, "milk")
	s.must(s.cluster.Fault(s.ctx, klamm.Rule{Do: klamm.Hold, ClientID: "first", Side: "request", Times: klamm.Unlimited, Optional: true}))
	s.must(s.cluster.Expel(s.ctx, "billing", "first"))
	s.catchUp()
	s.expectAllCharged()
}

func TestRetention(t *testing.T) {
	s := open(t)
	s.catchUp("tea")
	s.order("too old")
	s.must(s.cluster.Advance(s.ctx, 8*24*time.Hour))
	s.order("milk")
	s.catchUp("rice")
	s.expectAllCharged()
}

// TestTimed prints the milliseconds from Start to the first acknowledged record. With STAY it waits to be killed.
func TestTimed(t *testing.T) {
	began := time.Now()
	s := open(t)
	s.order("tea")
	fmt.Printf(`{"ms": %d, "pid": %d}`+"\n", time.Since(began).Milliseconds(), s.cluster.Nodes()[0].PID)
	if os.Getenv("STAY") != "" {
		time.Sleep(time.Hour)
	}
}
