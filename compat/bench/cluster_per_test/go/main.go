// This program uses one cluster, and then as many as its second argument says. See `measure` in __main__.py.
// The first argument is "empty" for klamm without clients, or "klamm" or "kfake" for a typical test on each cluster.
// "klamm-1" is "klamm" with one partition in the topic for offsets.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	klamm "klamm.dev/klamm/clients/go"
)

const records = 100

func main() {
	kind, input := os.Args[1], bufio.NewScanner(os.Stdin)
	for _, count := range []int{1, must(strconv.Atoi(os.Args[2]))} {
		var readyMs []float64
		for range count {
			began := time.Now()
			servers, stop := start(kind)
			readyMs = append(readyMs, time.Since(began).Seconds()*1000)
			if kind != "empty" {
				produceAndConsume(servers)
			}
			stop()
		}
		check(json.NewEncoder(os.Stdout).Encode(readyMs))
		input.Scan()
	}
}

func start(kind string) (servers []string, stop func()) {
	if kind == "kfake" {
		cluster := must(kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "orders")))
		return cluster.ListenAddrs(), cluster.Close
	}
	var options klamm.Options
	if kind != "empty" {
		options.Topics = []string{"orders:2"}
	}
	if kind == "klamm-1" {
		options.Settings = map[string]string{"offsets.topic.num.partitions": "1"}
	}
	cluster := must(klamm.Launch(context.Background(), options))
	return cluster.BootstrapServers(), func() { check(cluster.Close()) }
}

// produceAndConsume writes records, reads them in a group, and commits.
func produceAndConsume(servers []string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	producer := must(kgo.NewClient(kgo.SeedBrokers(servers...), kgo.DefaultProduceTopic("orders")))
	defer producer.Close()
	var orders []*kgo.Record
	for i := range records {
		orders = append(orders, kgo.KeyStringRecord(strconv.Itoa(i), "tea"))
	}
	check(producer.ProduceSync(ctx, orders...).FirstErr())
	consumer := must(kgo.NewClient(kgo.SeedBrokers(servers...), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders")))
	defer consumer.Close()
	for read := 0; read < records; {
		fetches := consumer.PollFetches(ctx)
		check(fetches.Err())
		read += fetches.NumRecords()
	}
	check(consumer.CommitUncommittedOffsets(ctx))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
