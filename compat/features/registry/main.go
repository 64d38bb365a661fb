// franz-go with its serializers. See README.md for the arguments and the output.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type order struct {
	Name  string `avro:"name" json:"name"`
	Count int    `avro:"count" json:"count"`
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

// codec has the schema of one topic and the functions for its content.
type codec struct {
	schema sr.Schema
	encode func(order) ([]byte, error)
	decode func([]byte) (order, error)
	index  []int
}

func codecs(folder string) map[string]codec {
	text := func(file string) []byte { return must(os.ReadFile(filepath.Join(folder, file))) }
	schema := avro.MustParse(string(text("order.avsc")))
	files := &descriptorpb.FileDescriptorSet{}
	check(proto.Unmarshal(text("order.desc"), files))
	message := must(protodesc.NewFile(files.File[0], nil)).Messages().Get(0)
	name, count := message.Fields().ByName("name"), message.Fields().ByName("count")
	return map[string]codec{
		"avro": {
			schema: sr.Schema{Schema: string(text("order.avsc")), Type: sr.TypeAvro},
			encode: func(o order) ([]byte, error) { return avro.Marshal(schema, o) },
			decode: func(data []byte) (o order, err error) { return o, avro.Unmarshal(schema, data, &o) },
		},
		"json": {
			schema: sr.Schema{Schema: string(text("order.schema.json")), Type: sr.TypeJSON},
			encode: func(o order) ([]byte, error) { return json.Marshal(o) },
			decode: func(data []byte) (o order, err error) { return o, json.Unmarshal(data, &o) },
		},
		"protobuf": {
			schema: sr.Schema{Schema: string(text("order.proto")), Type: sr.TypeProtobuf},
			encode: func(o order) ([]byte, error) {
				content := dynamicpb.NewMessage(message)
				content.Set(name, protoreflect.ValueOfString(o.Name))
				content.Set(count, protoreflect.ValueOfInt32(int32(o.Count)))
				return proto.Marshal(content)
			},
			decode: func(data []byte) (order, error) {
				content := dynamicpb.NewMessage(message)
				err := proto.Unmarshal(data, content)
				return order{content.Get(name).String(), int(content.Get(count).Int())}, err
			},
			index: []int{0},
		},
	}
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	bootstrap, url, folder, command := os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	registry := must(sr.NewClient(sr.URLs(url)))
	if command == "write" {
		write(ctx, bootstrap, registry, codecs(folder))
	} else {
		counts := map[string]int{}
		check(json.Unmarshal([]byte(os.Args[5]), &counts))
		read(ctx, bootstrap, registry, codecs(folder), counts)
	}
}

func write(ctx context.Context, bootstrap string, registry *sr.Client, codecs map[string]codec) {
	client := must(kgo.NewClient(kgo.SeedBrokers(bootstrap)))
	defer client.Close()
	for topic, codec := range codecs {
		created := must(registry.CreateSchema(ctx, topic+"-value", codec.schema))
		var header sr.ConfluentHeader
		value := must(header.AppendEncode(nil, created.ID, codec.index))
		value = append(value, must(codec.encode(order{"go", 1}))...)
		check(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr())
	}
}

func read(ctx context.Context, bootstrap string, registry *sr.Client, codecs map[string]codec, counts map[string]int) {
	for topic, count := range counts {
		client := must(kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.ConsumeTopics(topic)))
		for found := 0; found < count; {
			fetches := client.PollFetches(ctx)
			check(fetches.Err0())
			fetches.EachRecord(func(record *kgo.Record) {
				content := decode(ctx, registry, codecs[topic], record.Value)
				fmt.Println(string(must(json.Marshal([]any{topic, content.Name, content.Count}))))
				found++
			})
		}
		client.Close()
	}
}

func decode(ctx context.Context, registry *sr.Client, codec codec, value []byte) order {
	var header sr.ConfluentHeader
	id, data, err := header.DecodeID(value)
	check(err)
	if codec.index != nil {
		_, data, err = header.DecodeIndex(data, 1)
		check(err)
	}
	if schema := must(registry.SchemaByID(ctx, id)); schema.Type != codec.schema.Type {
		check(fmt.Errorf("schema %d has the type %s", id, schema.Type))
	}
	return must(codec.decode(data))
}
