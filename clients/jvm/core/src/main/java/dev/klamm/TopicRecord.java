package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Instant;
import java.util.Base64;
import java.util.List;
import java.util.Map;

/** A committed record. Its key and value can be null. */
public record TopicRecord(
        String topic, int partition, long offset, Instant timestamp, byte[] key, byte[] value, List<Header> headers) {

    /** A header of a record. Its value can be null. */
    public record Header(String name, byte[] value) {
    }

    /** The key as UTF-8. */
    public String keyText() {
        return key == null ? null : new String(key, UTF_8);
    }

    /** The value as UTF-8. */
    public String valueText() {
        return value == null ? null : new String(value, UTF_8);
    }

    static TopicRecord of(Map<String, Object> row) {
        List<Header> headers = Json.objects(row.get("headers")).stream()
                .map(header -> new Header(Json.string(header, "name"), bytes(header.get("value")))).toList();
        return new TopicRecord(Json.string(row, "topic"), (int) Json.number(row, "partition"),
                Json.number(row, "offset"), Instant.ofEpochMilli(Json.number(row, "timestamp")),
                bytes(row.get("key")), bytes(row.get("value")), headers);
    }

    private static byte[] bytes(Object data) {
        if (data instanceof String text) {
            return text.getBytes(UTF_8);
        }
        return data == null ? null : Base64.getDecoder().decode(Json.string(data, "base64"));
    }
}
