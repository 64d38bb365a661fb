package klamm_test

import (
	"testing"
	"time"

	klamm "klamm.dev/klamm/clients/go"
)

func TestTimesAndBytesInsideAValue(t *testing.T) {
	t.Parallel()
	schema := `{"type": "record", "name": "File", "fields": [{"name": "data", "type": "bytes"},
		{"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}}]}`
	seed := &klamm.Seed{Schemas: []klamm.SeedSchema{{Subject: "files-value", Schema: schema}}}
	c, ctx := klamm.Start(t, klamm.Options{Registry: klamm.FreePort, SeedData: seed}), within(t, 5*time.Minute)
	found := func(topic string, value any) int {
		return len(must(c.FindRecords(ctx, topic, klamm.Query{Where: klamm.Args{"value": value}, Count: klamm.NoWait})))
	}

	type invoice struct{ At time.Time }
	noon := time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)
	must(c.Produce(ctx, "invoices", invoice{noon.In(time.FixedZone("", 3600))}))
	equal(t, []int{found("invoices", invoice{noon}), found("invoices", klamm.Args{"At": noon.Format(time.RFC3339)})}, []int{1, 0})

	file := struct {
		Data []byte    `json:"data"`
		At   time.Time `json:"at"`
	}{[]byte{255}, time.Unix(0, 3_999_999)} // the schema cuts this off at 3 ms
	must(c.ProduceWith(ctx, "files", klamm.ProduceOptions{ValueSchema: "latest"}, file))
	equal(t, []byte(must(c.Records(ctx, "files"))[0].Value[5:]), []byte{2, 255, 6})
	must(c.Produce(ctx, "plain", file))
	equal(t, []int{found("files", file), found("plain", file)}, []int{1, 1})
}
