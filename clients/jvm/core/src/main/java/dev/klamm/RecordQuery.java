package dev.klamm;

import java.util.Map;

/**
 * Selects records, and says how many to wait for. Each method returns a changed copy.
 *
 * <pre>{@code
 * klamm.records(RecordQuery.of("invoices").where(Map.of("key", "alice")).count(2));
 * }</pre>
 */
public final class RecordQuery {
    final Map<String, Object> arguments;
    private final Calls calls;

    private RecordQuery(Map<String, Object> arguments, Calls calls) {
        this.arguments = arguments;
        this.calls = calls;
    }

    public static RecordQuery of(String topic) {
        return new RecordQuery(Map.of(), Calls.NONE).with("topic", topic);
    }

    public RecordQuery partition(int index) {
        return with("partition", index);
    }

    /** Waits for at least this many records. The default is 1 with {@link #where} or a predicate, and otherwise 0. */
    public RecordQuery count(int minimum) {
        if (minimum < 0) {
            throw new IllegalArgumentException("count must be a whole number from 0, not " + minimum);
        }
        return with("count", minimum);
    }

    /**
     * Selects the records that have these fields: any of "key", "value", "headers", "partition", "offset" and
     * "timestamp". A JSON object may have further fields. A second call replaces the filter.
     */
    public RecordQuery where(Map<String, ?> fields) {
        if (arguments.get("where") instanceof Map<?, ?> earlier && dropsField(earlier, fields)) {
            Controls.warn("where replaces the earlier filter for " + earlier.keySet() + ": put all fields in one map");
        }
        return with("where", Json.data(fields));
    }

    private static boolean dropsField(Map<?, ?> earlier, Map<?, ?> later) {
        return earlier.entrySet().stream().anyMatch(field -> !later.containsKey(field.getKey())
                || field.getValue() instanceof Map<?, ?> inner && later.get(field.getKey()) instanceof Map<?, ?> other
                && dropsField(inner, other));
    }

    void warnOfLosses() {
        calls.warnOfLosses("RecordQuery", Map.of("partition", "use a query for each, or omit it to read all"));
    }

    private RecordQuery with(String name, Object value) {
        return new RecordQuery(Json.with(arguments, name, value), calls.plus(name, value));
    }
}
