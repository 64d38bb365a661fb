package dev.klamm;

import java.time.Instant;
import java.util.List;
import java.util.Map;

/** The written records, in the order given. The transactional id is empty if there was no transaction. */
public record Produced(List<Written> records, String transactionalId) {
    /** Where a record was written. */
    public record Written(int partition, long offset, Instant timestamp) {
    }

    static Produced of(Map<String, Object> result) {
        return new Produced(Json.objects(result.get("records")).stream().map(row -> new Written(
                (int) Json.number(row, "partition"), Json.number(row, "offset"), Json.time(row, "timestamp"))).toList(),
                Json.string(result, "transactional_id"));
    }
}
