// Tracking announces each shipment with a random tracking code, with a sarama consumer group.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/IBM/sarama"
)

var fixed = slices.Contains(os.Args, "--fixed")

type handler struct{ producer sarama.SyncProducer }

func (handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case <-session.Context().Done():
			return nil
		case shipment, ok := <-claim.Messages():
			if !ok {
				return nil
			}
			if err := h.announce(shipment); err != nil {
				log.Printf("cannot announce offset %d: %v", shipment.Offset, err)
				if fixed { // Bug: send-error-only-logged
					return err // ends the session, and the next one starts at the committed offset
				}
			}
			if fixed {
				session.MarkMessage(shipment, "")
			} else { // Bug: commit-one-too-low
				session.MarkOffset(shipment.Topic, shipment.Partition, shipment.Offset, "")
			}
		}
	}
}

func (h handler) announce(shipment *sarama.ConsumerMessage) error {
	fields := strings.Split(string(shipment.Value), ",")
	if len(fields) != 3 {
		log.Printf("skipping offset %d", shipment.Offset)
		return nil
	}
	event := fmt.Sprintf("parcel=%s city=%s code=%s", fields[0], fields[1], rand.Text())
	_, _, err := h.producer.SendMessage(&sarama.ProducerMessage{
		Topic: "tracking", Key: sarama.ByteEncoder(shipment.Key), Value: sarama.StringEncoder(event),
	})
	return err
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	servers := strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer(servers, config)
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Close()
	group, err := sarama.NewConsumerGroup(servers, "tracking", config)
	if err != nil {
		log.Fatal(err)
	}
	defer group.Close()
	for ctx.Err() == nil {
		if err := group.Consume(ctx, []string{"shipments"}, handler{producer}); err != nil && ctx.Err() == nil {
			log.Fatal(err)
		}
		if !fixed { // Consume returns at each rebalance. Bug: consume-called-once
			<-ctx.Done()
		}
	}
}
