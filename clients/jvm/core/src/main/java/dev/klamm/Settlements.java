package dev.klamm;

import java.util.List;
import java.util.Locale;
import java.util.Map;

/** The records that a share group has settled: their number by outcome, and each one by partition and offset. */
public record Settlements(String group, long accepted, long rejected, long dropped, List<Settlement> records) {
    /** The broker drops a record that has run out of delivery attempts. */
    public enum Outcome { ACCEPTED, REJECTED, DROPPED }

    /** How a record was settled, and how often it was delivered. */
    public record Settlement(String topic, int partition, long offset, Outcome outcome, int deliveries) {
    }

    static Settlements of(Map<String, Object> result) {
        List<Settlement> records = Json.objects(result.get("records")).stream().map(row -> new Settlement(
                Json.string(row, "topic"), (int) Json.number(row, "partition"), Json.number(row, "offset"),
                Outcome.valueOf(Json.string(row, "outcome").toUpperCase(Locale.ROOT)),
                (int) Json.number(row, "deliveries"))).toList();
        return new Settlements(Json.string(result, "group"), Json.number(result, "accepted"),
                Json.number(result, "rejected"), Json.number(result, "dropped"), records);
    }
}
