// Picking writes one pick instruction for each item of a shipment, with franz-go.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
)

var fixed = slices.Contains(os.Args, "--fixed")

func picksFor(shipments []*kgo.Record) []*kgo.Record {
	var picks []*kgo.Record
	for _, shipment := range shipments {
		fields := strings.Split(string(shipment.Value), ",")
		if fixed && len(fields) != 3 { // Bug: panic-at-bad-record
			log.Printf("skipping offset %d", shipment.Offset)
			continue
		}
		items, err := strconv.Atoi(fields[2])
		if err != nil {
			log.Printf("skipping offset %d: %v", shipment.Offset, err)
			continue
		}
		for item := 1; item <= items; item++ {
			pick := fmt.Sprintf("pick item %d of %d for %s", item, items, fields[0])
			picks = append(picks, &kgo.Record{Topic: "picks", Key: shipment.Key, Value: []byte(pick)})
		}
	}
	return picks
}

func commit(client *kgo.Client, shipments []*kgo.Record) {
	if err := client.CommitRecords(context.Background(), shipments...); err != nil {
		if !fixed { // Bug: fatal-commit-error
			log.Fatalf("cannot commit: %v", err)
		}
		log.Printf("the shipments will be delivered again: %v", err)
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.ConsumerGroup("picking"),
		kgo.ConsumeTopics("shipments"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DisableAutoCommit(),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(topic string, _ int32, err error) { log.Printf("fetching %s: %v", topic, err) })
		shipments := fetches.Records()
		if len(shipments) == 0 {
			continue
		}
		picks := picksFor(shipments)
		if !fixed { // Bug: commit-before-work
			commit(client, shipments)
		}
		if err := client.ProduceSync(context.Background(), picks...).FirstErr(); err != nil {
			log.Fatalf("cannot write a pick: %v", err)
		}
		if fixed {
			commit(client, shipments)
		}
	}
}
