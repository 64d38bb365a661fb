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
 * arrays, Java records, numbers and booleans are written as JSON. Other objects cause an IllegalArgumentException.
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

    private Batch(Map<String, Object> arguments) {
        this.arguments = arguments;
    }

    public static Batch to(String topic) {
        return new Batch(Map.of()).with("topic", topic);
    }

    /** Sets the value of a single record. Null is a tombstone. */
    public Batch value(Object value) {
        return with("value", value);
    }

    /**
     * Sets the value of a single record with the application's serializer:
     * {@code value(order, serializer::serialize)}.
     *
     * @throws IllegalArgumentException if the serializer fails
     */
    public <T> Batch value(T value, Serializer<? super T> serializer) {
        return value(serialized(value, serializer));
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

    /** Adds a header. A name can be repeated. */
    public Batch header(String name, Object value) {
        return adding("headers", List.of(Arrays.asList(name, value)));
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

    private Batch with(String name, Object value) {
        return new Batch(Json.with(arguments, name, Json.data(value)));
    }

    private Batch adding(String name, List<?> items) {
        List<Object> all = new ArrayList<>((List<?>) arguments.getOrDefault(name, List.of()));
        all.addAll((List<?>) Json.data(items));
        return new Batch(Json.with(arguments, name, all));
    }
}
