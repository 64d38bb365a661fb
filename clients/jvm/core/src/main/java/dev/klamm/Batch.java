package dev.klamm;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/**
 * The records for {@link Controls#produce(Batch)}. Each method returns a changed copy.
 *
 * <pre>{@code
 * klamm.produce(Batch.to("orders").key("alice").value(Map.of("cups", 2)).header("source", "web"));
 * }</pre>
 *
 * <p>As a key, value or header value, a byte array or string is written as it is, and null is null. Maps, collections,
 * arrays, Java records, numbers and booleans are written as JSON. An object that has Jackson's annotations is written
 * by the project's Jackson. Other objects cause an IllegalArgumentException. An Instant, OffsetDateTime or
 * LocalDateTime inside a value fits a schema's timestamp, except in declared records and in a control called by name.
 *
 * <p>A key, header, partition or timestamp applies to all records of the batch. To give each record its own, use
 * {@link #record} or {@link #records}.
 */
public final class Batch {
    /** The state in which a transaction is left. {@link Controls#commitTransaction} ends an open one. */
    public enum Transaction { COMMITTED, ABORTED, OPEN }

    /** Converts an object to bytes. Kafka's serializers fit as {@code serializer::serialize}. */
    @FunctionalInterface
    public interface Serializer<T> {
        byte[] serialize(String topic, T data) throws Exception;
    }

    final Map<String, Object> arguments;
    private final Calls calls;

    private Batch(Map<String, Object> arguments, Calls calls) {
        this.arguments = arguments;
        this.calls = calls;
    }

    public static Batch to(String topic) {
        return new Batch(Map.of(), Calls.NONE).with("topic", topic);
    }

    /** Sets the value of a single record. Null is a tombstone. */
    public Batch value(Object value) {
        return with("value", value);
    }

    /**
     * Sets the value of a single record with the application's serializer:
     * {@code value(order, serializer::serialize)}. Such a function cannot add headers.
     *
     * @throws IllegalArgumentException if the serializer fails
     */
    public <T> Batch value(T value, Serializer<? super T> serializer) {
        return value(serialized(value, serializer));
    }

    /**
     * Sets the value of a single record with one of Kafka's serializers, and adds the headers that it writes, such as
     * Spring's {@code __TypeId__}: {@code value(order, new JsonSerializer<>())}.
     *
     * @param serializer an org.apache.kafka.common.serialization.Serializer
     * @throws IllegalArgumentException if the serializer has another type, or fails
     */
    public Batch value(Object value, Object serializer) {
        var serialized = KafkaSerializer.serialize(serializer, Json.string(arguments, "topic"), value);
        return value(serialized.data()).withHeaders(serialized.headers());
    }

    /**
     * Adds a record for each value, instead of {@link #value(Object)}. A list is one value, so pass
     * {@code list.toArray()} to get a record for each item.
     */
    public Batch values(Object... values) {
        return adding("values", values == null ? Arrays.asList((Object) null) : Arrays.asList(values));
    }

    /** Adds a record with its own key, instead of {@link #value(Object)}. */
    public Batch record(Object key, Object value) {
        Map<String, Object> fields = new LinkedHashMap<>();
        fields.put("key", key);
        fields.put("value", value);
        return records(List.of(fields));
    }

    /**
     * Adds records that each have their own fields, such as "key", "value", "headers" and "partition". The other
     * methods set the defaults for those fields.
     */
    public Batch records(List<? extends Map<String, ?>> records) {
        return adding("records", records);
    }

    public Batch key(Object key) {
        return with("key", key);
    }

    /** Sets the key with a serializer, like {@link #value(Object, Serializer)}. */
    public <T> Batch key(T key, Serializer<? super T> serializer) {
        return key(serialized(key, serializer));
    }

    /** Sets the key with one of Kafka's serializers, like {@link #value(Object, Object)}. */
    public Batch key(Object key, Object serializer) {
        var serialized = KafkaSerializer.serialize(serializer, Json.string(arguments, "topic"), key);
        return key(serialized.data()).withHeaders(serialized.headers());
    }

    /** Adds a header. A name can be repeated. */
    public Batch header(String name, Object value) {
        Batch longer = withHeaders(List.of(Arrays.asList(name, value)));
        return new Batch(longer.arguments, longer.calls.plus("header " + name, value));
    }

    /** Sets the partition. By default, the key selects it as in Kafka's producer. */
    public Batch partition(int index) {
        return with("partition", index);
    }

    public Batch timestamp(Instant time) {
        return with("timestamp", time.toEpochMilli());
    }

    /** Serializes keys with a schema: "latest", a subject, an id, or a map with "subject" and "version". */
    public Batch keySchema(Object schema) {
        return with("key_schema", schema);
    }

    /** Serializes values with a schema, like {@link #keySchema}. */
    public Batch valueSchema(Object schema) {
        return with("value_schema", schema);
    }

    /** With false, writes each value unchanged after the id of {@link #valueSchema}, so it need not match. */
    public Batch serialize(boolean serialize) {
        return with("serialize", serialize);
    }

    public Batch transaction(Transaction state) {
        return with("transaction", state.name().toLowerCase(Locale.ROOT));
    }

    /** Skips this many offsets before the first record in each partition, as if compaction had removed records. */
    public Batch gap(int offsets) {
        return with("gap", offsets);
    }

    private <T> byte[] serialized(T data, Serializer<? super T> serializer) {
        try {
            return serializer.serialize(Json.string(arguments, "topic"), data);
        } catch (Exception error) {
            throw new IllegalArgumentException("cannot serialize " + data + ": " + error, error);
        }
    }

    /** Warns if the calls read as if each had its own record, although a later one has replaced an earlier one. */
    void warnOfLosses() {
        List<Calls.Loss> losses = calls.use();
        if (losses.stream().anyMatch(loss -> loss.name().equals("value"))) {
            Warnings.warn("Batch: a second value has replaced the first, so only one record is written; for several, "
                    + "write .record(\"a\", \"1\").record(\"b\", \"2\") or .values(\"1\", \"2\")");
        }
        losses.stream().filter(this::isMeantForSomeRecords).map(Calls.Loss::name).distinct().forEach(name -> {
            boolean isHeader = name.startsWith("header ");
            Warnings.warn("Batch: " + (isHeader ? "all records get each " + name : "the last " + name + " applies to "
                    + "all records") + "; to give each record its own, write .records(List.of(Map.of(\"value\", ..., \""
                    + (isHeader ? "headers" : name) + "\", ...), ...))");
        });
    }

    /**
     * Returns whether two calls alternate with records, as in record, timestamp, record, timestamp. Otherwise, the
     * second call only overrides the default of a batch that serves as a template.
     */
    private boolean isMeantForSomeRecords(Calls.Loss loss) {
        boolean isField = loss.name().matches("key|partition|timestamp|(key|value)_schema|header .*");
        return isField && !loss.isSameValue() && addsRecords(loss.lost(), loss.replacing())
                && (addsRecords(0, loss.lost()) || addsRecords(loss.replacing(), calls.all().size()));
    }

    private boolean addsRecords(int from, int to) {
        return calls.all().subList(from, to).stream().anyMatch(call -> call.name().matches("values|records"));
    }

    private Batch withHeaders(List<List<Object>> pairs) {
        return pairs.isEmpty() ? this : adding("headers", pairs);
    }

    private Batch with(String name, Object value) {
        Object data = Json.data(value);
        return new Batch(Json.with(arguments, name, data), calls.plus(name, data));
    }

    private Batch adding(String name, List<?> items) {
        List<Object> all = new ArrayList<>((List<?>) arguments.getOrDefault(name, List.of()));
        all.addAll((List<?>) Json.data(items));
        return new Batch(Json.with(arguments, name, all), calls.plus(name, null));
    }
}
