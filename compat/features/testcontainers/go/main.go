// Uses the Kafka and Redpanda modules of Testcontainers for Go. See test_modules.py for what it prints.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/testcontainers/testcontainers-go/exec"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/testcontainers/testcontainers-go/modules/redpanda"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	topic         = "orders"
	redpandaImage = "docker.redpanda.com/redpandadata/redpanda:v23.3.3"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	scenarios := map[string]func(context.Context){"kraft": useKafka, "redpanda": useRedpanda, "redpanda-sasl": useSecured}
	scenarios[os.Args[1]](ctx)
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func useKafka(ctx context.Context) {
	container := must(kafka.Run(ctx, "confluentinc/confluent-local:7.5.0", kafka.WithClusterID("test-cluster")))
	check(roundTrip(ctx, kgo.SeedBrokers(must(container.Brokers(ctx))...)))
	command := "kafka-topics --bootstrap-server localhost:9092 --list --exclude-internal"
	status, output, err := container.Exec(ctx, strings.Fields(command), exec.Multiplexed())
	check(err)
	fmt.Println("exec:", status, strings.TrimSpace(string(must(io.ReadAll(output)))))
	check(container.Terminate(ctx))
}

func useRedpanda(ctx context.Context) {
	container := must(redpanda.Run(ctx, redpandaImage, redpanda.WithAutoCreateTopics()))
	check(roundTrip(ctx, kgo.SeedBrokers(must(container.KafkaSeedBroker(ctx)))))
	register(must(container.SchemaRegistryAddress(ctx)), nil)
	check(container.Terminate(ctx))
}

func useSecured(ctx context.Context) {
	certificate := must(os.ReadFile("server.crt"))
	container := must(redpanda.Run(ctx, redpandaImage,
		redpanda.WithAutoCreateTopics(), redpanda.WithTLS(certificate, must(os.ReadFile("server.key"))),
		redpanda.WithEnableSASL(), redpanda.WithEnableKafkaAuthorization(),
		redpanda.WithNewServiceAccount("alice", "alice-secret"), redpanda.WithSuperusers("alice"),
	))
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(certificate)
	login := func(password string) error {
		return roundTrip(ctx, kgo.SeedBrokers(must(container.KafkaSeedBroker(ctx))), kgo.DialTLSConfig(trust),
			kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha256Mechanism()))
	}
	check(login("alice-secret"))
	register(must(container.SchemaRegistryAddress(ctx)), trust)
	if err := login("wrong"); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		log.Panicf("the result of a wrong password is %v", err)
	}
	fmt.Println("wrong password: refused")
	check(container.Terminate(ctx))
}

func roundTrip(ctx context.Context, options ...kgo.Opt) error {
	client := must(kgo.NewClient(append(options, kgo.AllowAutoTopicCreation())...))
	defer client.Close()
	if err := client.Ping(ctx); err != nil {
		return err
	}
	check(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("hello")}).FirstErr())
	client.AddConsumeTopics(topic)
	fetches := client.PollFetches(ctx)
	fetches.EachRecord(func(record *kgo.Record) { fmt.Println("record:", string(record.Value)) })
	return fetches.Err0()
}

func register(address string, trust *tls.Config) {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: trust}}
	body := strings.NewReader(`{"schema": "\"string\""}`)
	response := must(client.Post(address+"/subjects/orders-value/versions", "application/json", body))
	defer response.Body.Close()
	var schema struct{ ID int }
	check(json.NewDecoder(response.Body).Decode(&schema))
	fmt.Println("schema:", schema.ID)
}
