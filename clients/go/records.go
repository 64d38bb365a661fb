package klamm

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"
	"unicode/utf8"
)

// A Message is a record to write.
//
// As Key or Value, a []byte or string is written as it is, nil is null, and anything else is written as JSON.
// A value whose JSON is a string, such as a time.Time, is written without quotes, and one whose JSON is null as null.
// A time.Time inside a value fits a schema's timestamp, except in declared records and in [Cluster.Control].
type Message struct {
	Key, Value any
	Headers    []Header
	// Partition comes from [Partition]. By default, the key selects the partition as in the Java client.
	Partition *int
	// Timestamp is the current time by default.
	Timestamp time.Time
	// KeySchema and ValueSchema select a schema of the Schema Registry: "latest", a subject, an id, or a selector such
	// as Args{"subject": "shop", "version": 2}.
	KeySchema, ValueSchema any
}

// MarshalJSON writes the form that klamm reads.
func (m Message) MarshalJSON() ([]byte, error) {
	fields := Args{
		"key": data(m.Key), "value": data(m.Value), "headers": data(m.Headers), "partition": m.Partition,
		"timestamp": millis(m.Timestamp), "key_schema": m.KeySchema, "value_schema": m.ValueSchema,
	}
	maps.DeleteFunc(fields, func(_ string, field any) bool { return field == nil || field == (*int)(nil) })
	return json.Marshal(fields)
}

// Partition returns a pointer to index, for the optional fields that select a partition.
func Partition(index int) *int { return &index }

// A Transaction is the state in which [Cluster.ProduceWith] leaves its transaction.
type Transaction string

// The states of a transaction. [Cluster.EndTransaction] ends an open one.
const (
	Committed Transaction = "committed"
	Aborted   Transaction = "aborted"
	Open      Transaction = "open"
)

// ProduceOptions are the options of [Cluster.ProduceWith].
type ProduceOptions struct {
	// These fields are the defaults for the [Message] fields of the same names.
	Key                    any
	Headers                []Header
	Partition              *int
	Timestamp              time.Time
	KeySchema, ValueSchema any

	// SkipSerialization writes each value unchanged after the id of ValueSchema, so it need not match the schema.
	SkipSerialization bool
	// Transaction writes the records in a transaction.
	Transaction Transaction
	// Gap skips this many offsets before the first record in each partition, as if compaction had removed records.
	Gap int
}

// Produce writes one record for each value. A value is a [Message], or anything that can be a Message's Value.
// Fault rules do not apply. A []string is one value, and is written as a JSON array.
//
//	cluster.Produce(ctx, "orders", "tea", klamm.Message{Key: "alice", Value: Order{Cups: 2}})
func (c *Cluster) Produce(ctx context.Context, topic string, values ...any) (Produced, error) {
	return c.ProduceWith(ctx, topic, ProduceOptions{}, values...)
}

// ProduceWith is Produce with options for all records.
func (c *Cluster) ProduceWith(ctx context.Context, topic string, options ProduceOptions, values ...any) (Produced, error) {
	args := Args{
		"topic": topic, "key": data(options.Key), "headers": data(options.Headers), "partition": options.Partition,
		"timestamp": millis(options.Timestamp), "key_schema": options.KeySchema, "value_schema": options.ValueSchema,
		"serialize": unless(!options.SkipSerialization, true), "transaction": unless(options.Transaction, ""),
		"gap": unless(options.Gap, 0),
	}
	plain, messages, hasFields := []any{}, []Message{}, false
	for _, value := range values {
		switch value := value.(type) {
		case Message:
			messages, hasFields = append(messages, value), true
		case *Message:
			messages, hasFields = append(messages, *value), true
		case []Message:
			messages, hasFields = append(messages, value...), true
		default:
			plain, messages = append(plain, data(value)), append(messages, Message{Value: value})
		}
	}
	var converted []any
	for _, m := range messages {
		if options.KeySchema != nil || m.KeySchema != nil {
			converted = append(converted, m.Key, options.Key)
		}
		if options.ValueSchema != nil || m.ValueSchema != nil {
			converted = append(converted, m.Value)
		}
	}
	if types := typesIn(converted...); types != nil {
		args["types"] = types
	}
	// The report's timeline shows the arguments, so send the shortest form.
	if hasFields {
		args["records"] = messages
	} else if len(plain) == 1 {
		args["value"] = plain[0]
	} else {
		args["values"] = plain
	}
	return call[Produced](ctx, c, "produce", args)
}

// data converts bytes and headers to the form that klamm reads, and returns other values unchanged.
func data(value any) any {
	switch value := value.(type) {
	case json.Marshaler:
		return value
	case string:
		if !utf8.ValidString(value) {
			return data([]byte(value))
		}
	case []Header:
		if len(value) == 0 {
			return nil
		}
		pairs := make([][2]any, len(value))
		for i, header := range value {
			pairs[i] = [2]any{header.Name, data(header.Value)}
		}
		return pairs
	}
	if slice := reflect.ValueOf(value); slice.Kind() == reflect.Slice && slice.Type().Elem().Kind() == reflect.Uint8 {
		if slice.IsNil() {
			return nil
		}
		return Args{"base64": slice.Bytes()}
	}
	return value
}

// withData returns a copy of args in which [data] has converted each value, and each item of "headers" and "values".
func withData(args map[string]any) Args {
	converted := Args{}
	for name, value := range args {
		if name == "headers" || name == "values" {
			value = itemData(value)
		}
		converted[name] = data(value)
	}
	return converted
}

// itemData applies [data] to each item of a slice, or of a map with string keys.
// It returns other values unchanged, as well as bytes and a []Header, which [data] converts as a whole.
func itemData(collection any) any {
	items := reflect.ValueOf(collection)
	if items.Kind() == reflect.Map && items.Type().Key().Kind() == reflect.String {
		byName := Args{}
		for _, name := range items.MapKeys() {
			byName[name.String()] = data(items.MapIndex(name).Interface())
		}
		return byName
	}
	if _, isHeaders := collection.([]Header); !isHeaders && items.Kind() == reflect.Slice && items.Type().Elem().Kind() != reflect.Uint8 {
		list := make([]any, items.Len())
		for i := range list {
			list[i] = data(items.Index(i).Interface())
		}
		return list
	}
	return collection
}

func millis(moment time.Time) any {
	if moment.IsZero() {
		return nil
	}
	return moment.UnixMilli()
}

// NoWait as the Count of a [Query] returns the matching records at once, even if there are none.
const NoWait = -1

// A Query selects the records of [Cluster.FindRecords], and says how many to wait for.
type Query struct {
	// Count is the minimum number of matching records, or [NoWait]. The default is 1 with Where or a predicate.
	Count int
	// Where has the fields that a record must have: any of "key", "value", "headers", "partition", "offset" and
	// "timestamp". A JSON object may have further fields. For example: Args{"value": Args{"status": "paid"}}.
	// A struct's field is not compared if omitempty leaves it out. To match false or 0, use Args.
	Where Args
	// Partition comes from [Partition]. By default, all partitions are read.
	Partition *int
}

// FindRecords waits for the committed records that match the query and all predicates, and returns them.
//
//	invoices, err := cluster.FindRecords(ctx, "invoices", klamm.Query{Count: 2})
func (c *Cluster) FindRecords(ctx context.Context, topic string, query Query, predicates ...func(Record) bool) ([]Record, error) {
	return find(ctx, c, topic, query, nil, predicates)
}

// FindDecodedRecords is FindRecords, but decodes the keys and values that have a schema.
func (c *Cluster) FindDecodedRecords(ctx context.Context, topic string, query Query, predicates ...func(DecodedRecord) bool) ([]DecodedRecord, error) {
	return find(ctx, c, topic, query, true, predicates)
}

// FindJSONRecords is FindDecodedRecords, but also decodes plain JSON, and works without the Schema Registry.
func (c *Cluster) FindJSONRecords(ctx context.Context, topic string, query Query, predicates ...func(DecodedRecord) bool) ([]DecodedRecord, error) {
	return find(ctx, c, topic, query, "json", predicates)
}

// A listed record is a [Record] or a [DecodedRecord].
type listed interface{ partition() int }

func (r Record) partition() int        { return int(r.Partition) }
func (r DecodedRecord) partition() int { return int(r.Partition) }

func find[R listed](ctx context.Context, c *Cluster, topic string, query Query, decode any, predicates []func(R) bool) ([]R, error) {
	args := Args{"topic": topic, "partition": query.Partition, "decode": decode, "count": unless(query.Count, 0)}
	if query.Where != nil {
		args["where"] = filter(query.Where)
		if types := typesIn(query.Where["key"], query.Where["value"]); types != nil {
			args["types"] = types
		}
	}
	if query.Count == NoWait {
		args["count"] = 0
	}
	if len(predicates) == 0 {
		return call[[]R](ctx, c, "records", args)
	}
	wanted := 0
	if query.Count != NoWait {
		wanted = cmp.Or(query.Count, 1)
	}
	var matching []R
	err := c.guard(ctx, func(ctx context.Context) (err error) {
		matching, err = readPages(ctx, c, args, wanted, predicates)
		return err
	})
	return matching, err
}

// filter returns the fields that a record must have in the form that klamm reads, which has the headers by name.
func filter(fields Args) Args {
	where := withData(fields)
	if headers, ok := fields["headers"].([]Header); ok {
		byName := Args{}
		for _, header := range headers {
			byName[header.Name] = data(header.Value)
		}
		where["headers"] = byName
	}
	return where
}

// ExpectOptions are the options of [Cluster.ExpectWith].
type ExpectOptions struct {
	// During watches the topic for this long, instead of waiting until the input is delivered or committed.
	During time.Duration
	// Timeout is 10 s by default. During is added to it.
	Timeout time.Duration
	// Allow has the kinds of findings that do not fail this call, such as "unread-input".
	Allow []string
}

// Expect ends the test with t.Fatal unless the topic has got exactly these records since the test began. Each has the
// fields to match, as the Where of a [Query]. Without records, it waits until the groups have committed the test's
// input. The topic is checked once more at the test's end, or before its next Produce or Reset.
// Expect returns the decoded records in the given order.
//
//	cluster.Expect(t, "invoices", klamm.Args{"key": "ann", "value": Invoice{Cents: 700}})
//	cluster.Expect(t, "orders-dlq")
func (c *Cluster) Expect(t testing.TB, topic string, records ...Args) []DecodedRecord {
	t.Helper()
	return c.ExpectWith(t, topic, ExpectOptions{}, records...)
}

// ExpectWith is Expect with options.
func (c *Cluster) ExpectWith(t testing.TB, topic string, options ExpectOptions, records ...Args) []DecodedRecord {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(options.Timeout, controlTimeout)+options.During)
	defer cancel()
	filters, parts := []Args{}, []any{}
	for _, fields := range records {
		filters, parts = append(filters, filter(fields)), append(parts, fields["key"], fields["value"])
	}
	args := Args{"topic": topic, "records": filters, "during": duration(options.During), "allow": options.Allow}
	if types := typesIn(parts...); types != nil {
		args["types"] = types
	}
	found, err := call[[]DecodedRecord](ctx, c, "expect", args)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// Allow keeps findings of these kinds, such as "unread-input", from failing the rest of the current test.
func (c *Cluster) Allow(ctx context.Context, kinds ...string) error {
	return c.Control(ctx, "allow_in_scope", Args{"allow": kinds}, nil)
}

// readPages reads a topic's new records until enough match. The predicates run in the test, so klamm cannot apply them.
func readPages[R listed](ctx context.Context, c *Cluster, args Args, wanted int, predicates []func(R) bool) ([]R, error) {
	timeout, matching := timeoutOf(ctx, "records"), []R{}
	for cursor := 0; cursor == 0 || len(matching) < wanted; {
		var page struct {
			Records []R
			Cursor  int
			IsFirst bool `json:"is_first"`
		}
		maps.Copy(args, Args{"count": wanted, "cursor": cursor, "matched": len(matching)})
		warnings, err := c.send(ctx, "records", args, timeout, &page)
		if c.warnOfAll(warnings); err != nil {
			return nil, err
		}
		if cursor = page.Cursor; page.IsFirst {
			matching = matching[:0]
		}
		matching = append(matching, slices.DeleteFunc(page.Records, func(record R) bool {
			return slices.ContainsFunc(predicates, func(accepts func(R) bool) bool { return !accepts(record) })
		})...)
	}
	slices.SortStableFunc(matching, func(one, other R) int { return cmp.Compare(one.partition(), other.partition()) })
	return matching, nil
}
