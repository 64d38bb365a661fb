// Confluent's serializers for Go. See ../README.md for the arguments and the output.
package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/bufbuild/protocompile"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

type avroPayment struct {
	ID        string             `avro:"id"`
	Amount    *big.Rat           `avro:"amount"`
	Fee       *big.Rat           `avro:"fee"`
	Day       time.Time          `avro:"day"`
	Cutoff    time.Duration      `avro:"cutoff"`
	Created   time.Time          `avro:"created"`
	Booked    time.Time          `avro:"booked"`
	State     string             `avro:"state"`
	Note      *string            `avro:"note"`
	Signature []byte             `avro:"signature"`
	Counts    map[string][]int64 `avro:"counts"`
}

type jsonPayment struct {
	Amount  float64   `json:"amount"`
	Count   int64     `json:"count"`
	Created time.Time `json:"created"`
	Note    *string   `json:"note"`
	Tags    []string  `json:"tags"`
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expect(isEqual bool, read, expected any) {
	if !isEqual {
		check(fmt.Errorf("read %+v, expected %+v", read, expected))
	}
}

func exchangeAvro(client schemaregistry.Client, record []byte) []byte {
	note, evening := "für Zoë 🎁", time.Date(2026, 12, 24, 18, 0, 0, 0, time.UTC)
	payment := avroPayment{
		ID:        "6f1f0c52-7a3e-4d0b-9c55-0e8a1b2c3d4e",
		Amount:    big.NewRat(-1234567890123456789, 100),
		Fee:       big.NewRat(12345, 100),
		Day:       time.Date(1969, 12, 31, 0, 0, 0, 0, time.UTC),
		Cutoff:    17*time.Hour + 30*time.Minute + 250*time.Millisecond,
		Created:   evening.Add(123 * time.Millisecond),
		Booked:    evening.Add(123456 * time.Microsecond),
		State:     "PAID",
		Note:      &note,
		Signature: []byte{0, 255},
		Counts:    map[string][]int64{"a": {1, -4000000000}},
	}
	var read avroPayment
	deserializer := must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
	check(deserializer.DeserializeInto("avro", record, &read))
	expect(string(must(json.Marshal(read))) == string(must(json.Marshal(payment))), read, payment)
	config := avrov2.NewSerializerConfig()
	config.AutoRegisterSchemas, config.UseLatestVersion = false, true
	return must(must(avrov2.NewSerializer(client, serde.ValueSerde, config)).Serialize("avro", &payment))
}

func exchangeProtobuf(client schemaregistry.Client, record []byte, folder string, value []byte) []byte {
	sources := &protocompile.SourceResolver{ImportPaths: []string{folder}}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(sources)}
	message := must(compiler.Compile(context.Background(), "payment.proto"))[0].Messages().ByName("Payment")
	payment := dynamicpb.NewMessage(message)
	check(protojson.Unmarshal(value, payment))
	deserializer := must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
	check(deserializer.ProtoRegistry.RegisterMessage(dynamicpb.NewMessageType(message)))
	read := must(deserializer.Deserialize("protobuf", record)).(proto.Message)
	expect(proto.Equal(read, payment), read, payment)
	config := protobuf.NewSerializerConfig()
	config.AutoRegisterSchemas, config.UseLatestVersion = false, true
	return must(must(protobuf.NewSerializer(client, serde.ValueSerde, config)).Serialize("protobuf", payment))
}

func exchangeJSON(client schemaregistry.Client, record []byte, value []byte) []byte {
	var payment, read jsonPayment
	check(json.Unmarshal(value, &payment))
	reading := jsonschema.NewDeserializerConfig()
	reading.EnableValidation = true
	check(must(jsonschema.NewDeserializer(client, serde.ValueSerde, reading)).DeserializeInto("json", record, &read))
	expect(reflect.DeepEqual(read, payment), read, payment)
	config := jsonschema.NewSerializerConfig()
	config.AutoRegisterSchemas, config.UseLatestVersion, config.EnableValidation = false, true, true
	return must(must(jsonschema.NewSerializer(client, serde.ValueSerde, config)).Serialize("json", &payment))
}

func main() {
	client, folder := must(schemaregistry.NewClient(schemaregistry.NewConfig(os.Args[1]))), os.Args[2]
	var values map[string]json.RawMessage
	check(json.Unmarshal(must(os.ReadFile(filepath.Join(folder, "values.json"))), &values))
	record := func(index int) []byte { return must(base64.StdEncoding.DecodeString(os.Args[3+index])) }
	for _, written := range [][]byte{
		exchangeAvro(client, record(0)),
		exchangeProtobuf(client, record(1), folder, values["protobuf"]),
		exchangeJSON(client, record(2), values["json"]),
	} {
		fmt.Println(base64.StdEncoding.EncodeToString(written))
	}
}
