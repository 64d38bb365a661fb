package klamm_test

import (
	"context"
	"net"
	"testing"
	"time"

	klamm "klamm.dev/klamm/clients/go"
)

type order struct {
	InCups int `json:"in_cups"`
}

func within(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// ping sends an ApiVersions request with the client id "t", and waits for the response.
func ping(c *klamm.Cluster) {
	connection := must(net.Dial("tcp", c.BootstrapServers()[0]))
	defer connection.Close()
	must(connection.Write([]byte("\x00\x00\x00\x0b\x00\x12\x00\x00\x00\x00\x00\x01\x00\x01t")))
	must(connection.Read(make([]byte, 1)))
}

func TestArrangingAndAsserting(t *testing.T) {
	t.Parallel()
	c := klamm.Start(t, klamm.Options{
		Registry:       klamm.FreePort,
		Topics:         []string{"orders"},
		DeclaredTopics: []klamm.Topic{{Name: "prices", Partitions: 2, Records: []klamm.Message{{Value: []byte{255}, Partition: klamm.Partition(1)}}}},
		SeedData:       &klamm.Seed{Schemas: []klamm.SeedSchema{{Subject: "payments-value", Schema: `"long"`}}},
		Faults:         []string{"do=count,optional=true"},
		Rules:          []klamm.Rule{{Do: klamm.Run, ClientID: "t", Control: klamm.Args{"name": "produce", "topic": "pings", "values": [][]byte{{254}}}}},
	})
	ctx := within(t, 5*time.Minute)
	headers := []klamm.Header{{Name: "source", Value: []byte{255}}}

	t.Run("produce and find", func(t *testing.T) {
		equal(t, must(c.PartitionRecords(ctx, "prices", 1))[0].Value, klamm.Bytes{255})
		message := klamm.Message{Key: "alice", Value: order{2}, Headers: headers, Timestamp: time.UnixMilli(5000)}
		equal(t, must(c.Produce(ctx, "orders", message, "\xfe")).Records[0], klamm.WrittenRecord{Timestamp: 5000})
		must(c.Produce(ctx, "orders", nil))
		equal(t, must(c.ProduceWith(ctx, "orders", klamm.ProduceOptions{Key: "bob", Gap: 10}, []byte{}, 7)).Records[1].Offset, int64(14))
		var values []klamm.Bytes
		for _, record := range must(c.FindRecords(ctx, "orders", klamm.Query{Count: 5})) {
			values = append(values, record.Value)
		}
		equal(t, values, []klamm.Bytes{[]byte(`{"in_cups":2}`), {254}, nil, {}, []byte("7")})
		where := klamm.Args{"key": []byte("alice"), "value": order{2}, "headers": headers}
		equal(t, string(must(c.FindJSONRecords(ctx, "orders", klamm.Query{Where: where}))[0].Value), `{"in_cups": 2}`)
		for _, byName := range []any{klamm.Args{"source": []byte{255}}, map[string]klamm.Bytes{"source": {255}}} {
			query := klamm.Query{Where: klamm.Args{"headers": byName}, Count: klamm.NoWait}
			equal(t, len(must(c.FindRecords(ctx, "orders", query))), 1)
		}
		equal(t, must(c.FindRecords(ctx, "orders", klamm.Query{Where: klamm.Args{"key": "eve"}, Count: klamm.NoWait})), []klamm.Record{})

		must(c.ProduceWith(ctx, "payments", klamm.ProduceOptions{ValueSchema: "latest"}, int64(9007199254740993)))
		must(c.ProduceWith(ctx, "payments", klamm.ProduceOptions{ValueSchema: 1, SkipSerialization: true}, []byte{255}))
		payments := must(c.FindDecodedRecords(ctx, "payments", klamm.Query{Count: 2}))
		equal(t, []any{string(payments[0].Value), payments[1].Error != ""}, []any{"9007199254740993", true})
	})

	t.Run("a predicate polls", func(t *testing.T) {
		open := must(c.ProduceWith(ctx, "late", klamm.ProduceOptions{Transaction: klamm.Open}, "tea"))
		must(c.Produce(ctx, "late", "milk"))
		isMilk := func(record klamm.Record) bool { return string(record.Value) == "milk" }
		_, err := c.FindRecords(within(t, 100*time.Millisecond), "late", klamm.Query{}, isMilk)
		equal(t, status(nil, err), 408)
		contains(t, err, "topic late has 0 of 1 matching records, among 0 committed records")
		contains(t, must(c.Report(ctx, time.Time{})).Timeline, "topic=late failed: timed out after")
		ok(c.EndTransaction(ctx, open.TransactionalID, false))
		equal(t, len(must(c.FindRecords(ctx, "late", klamm.Query{}, isMilk))), 1)
		equal(t, len(must(c.Records(ctx, "late"))), 1)
		time.AfterFunc(50*time.Millisecond, func() { must(c.Produce(ctx, "new", "tea", "milk")) })
		equal(t, must(c.FindRecords(ctx, "new", klamm.Query{}, isMilk))[0].Offset, int64(1))
	})

	t.Run("topics and offsets", func(t *testing.T) {
		must(c.Produce(ctx, "stock", 1, 2, 3))
		equal(t, must(c.Seek(ctx, "billing", "stock", klamm.AtTime(time.UnixMilli(1)))).Lag, int64(3))
		must(c.SeekPartition(ctx, "billing", "stock", 0, klamm.AtOffset(1)))
		ok(c.AddPartitions(ctx, "stock", 2))
		equal(t, must(c.Offsets(ctx, "billing", "")).Partitions, []klamm.PartitionOffset{
			{Topic: "stock", Offset: 1, Lag: 2, End: 3}, {Topic: "stock", Partition: 1, Offset: -1},
		})
		equal(t, must(c.DeleteRecordsBefore(ctx, "stock", 0, 2)), []klamm.LogStart{{Offset: 2}})
		equal(t, must(c.DeleteRecords(ctx, "stock", klamm.AllPartitions)), []klamm.LogStart{{Offset: 3}, {Partition: 1}})
		ok(c.NoteWith(ctx, "the database is down", klamm.NoteOptions{IsCause: true}))
		report := must(c.Report(ctx, time.Time{}))
		equal(t, []any{report.Causes[0], report.Groups[0].Group, report.Groups[0].State}, []any{"the database is down", "billing", "Empty"})
		equal(t, report.Observations, []klamm.Observation{})
		contains(t, report.Topics, "{stock 2 0 true}")
		equal(t, must(c.Advance(ctx, 8*24*time.Hour)).ExpiredOffsets, 1)
		ok(c.DeleteTopic(ctx, "stock"))
		equal(t, status(c.Records(ctx, "stock")), 404)
	})

	t.Run("requests and failures", func(t *testing.T) {
		ping(c)
		equal(t, must(c.Records(ctx, "pings"))[0].Value, klamm.Bytes{254})
		query := klamm.RequestQuery{API: "ApiVersions", ClientID: "t", Node: c.Nodes()[0].ID, Since: time.UnixMilli(1)}
		request := must(c.Requests(ctx, query)).Requests[0]
		equal(t, []any{request.ClientID, request.Response["error_code"], request.ResponseTime >= request.Time}, []any{"t", 0.0, true})
		equal(t, must(c.Requests(ctx, klamm.RequestQuery{Topic: "a", Group: "b"})).Requests, []klamm.LoggedRequest{})
		must(c.Fault(ctx, klamm.Rule{Do: klamm.Fail, API: "SchemaRegistry", Method: "POST", Path: "/subjects/*", Error: "503", Optional: true}))
		_, err := c.Fault(ctx, klamm.Rule{Do: klamm.Hold, Follower: "*"})
		contains(t, err, "no followers")
		_, err = c.ExpireSessions(ctx, "alice", "*")
		contains(t, err, "SASL")
		_, err = c.ExpireTokens(ctx, "alice")
		equal(t, status(nil, err), 409)
		equal(t, must(c.Outage(ctx)), []int{c.Nodes()[0].ID})
		equal(t, must(c.EndOutage(ctx)), []int{c.Nodes()[0].ID})
	})
}
