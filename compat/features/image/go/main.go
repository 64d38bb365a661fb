// The Kafka module of testcontainers with the image of klamm: prints each record that is read after a restart.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
)

const topic = "orders"

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	container, err := kafka.Run(ctx, "klamm:8.3.0", kafka.WithClusterID("test-cluster"))
	defer testcontainers.TerminateContainer(container)
	if err != nil {
		return err
	}
	if err := produce(ctx, container, "before"); err != nil {
		return err
	}
	timeout := time.Second
	if err := container.Stop(ctx, &timeout); err != nil {
		return err
	}
	if err := container.Start(ctx); err != nil {
		return err
	}
	if err := produce(ctx, container, "after"); err != nil {
		return err
	}
	return consume(ctx, container, 2)
}

func open(ctx context.Context, container *kafka.KafkaContainer, options ...kgo.Opt) (*kgo.Client, error) {
	brokers, err := container.Brokers(ctx)
	if err != nil {
		return nil, err
	}
	return kgo.NewClient(append(options, kgo.SeedBrokers(brokers...), kgo.AllowAutoTopicCreation())...)
}

func produce(ctx context.Context, container *kafka.KafkaContainer, text string) error {
	client, err := open(ctx, container)
	if err != nil {
		return err
	}
	defer client.Close()
	return client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(text)}).FirstErr()
}

func consume(ctx context.Context, container *kafka.KafkaContainer, count int) error {
	client, err := open(ctx, container, kgo.ConsumeTopics(topic))
	if err != nil {
		return err
	}
	defer client.Close()
	for count > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err0(); err != nil {
			return err
		}
		fetches.EachRecord(func(record *kgo.Record) {
			fmt.Println(string(record.Value))
			count--
		})
	}
	return nil
}
