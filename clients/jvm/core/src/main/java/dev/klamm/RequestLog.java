package dev.klamm;

import java.time.Instant;
import java.util.List;
import java.util.Map;

/** Requests, oldest first. {@code dropped} counts older ones that may have matched, but are no longer kept. */
public record RequestLog(List<Entry> requests, long dropped) {
    /**
     * A client's request with its response. Both have the fields of Kafka's protocol in snake case, with integers as
     * Long. The response and its time are null if none has been sent. {@code errors} names the response's error codes.
     */
    public record Entry(Instant time, Instant responseTime, int node, long connection, String clientId, String api,
            int version, List<String> topics, List<String> groups, List<String> errors, Map<String, Object> request,
            Map<String, Object> response) {
    }

    static RequestLog of(Map<String, Object> result) {
        return new RequestLog(Json.objects(result.get("requests")).stream().map(row -> new Entry(
                Json.time(row, "time"), Json.time(row, "response_time"), (int) Json.number(row, "node"),
                Json.number(row, "connection"), Json.string(row, "client_id"), Json.string(row, "api"),
                (int) Json.number(row, "version"), Json.strings(row, "topics"), Json.strings(row, "groups"),
                Json.strings(row, "errors"), Json.object(row.get("request")), Json.object(row.get("response"))))
                .toList(), Json.number(result, "dropped"));
    }
}
