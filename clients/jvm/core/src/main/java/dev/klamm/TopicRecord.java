package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.time.Instant;
import java.util.Arrays;
import java.util.Base64;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** A committed record. Its key and value can be null. Records with the same place and content are equal. */
public record TopicRecord(
        String topic, int partition, long offset, Instant timestamp, byte[] key, byte[] value, List<Header> headers) {

    /** A header of a record. Its value can be null. */
    public record Header(String name, byte[] value) {
        /** The value as UTF-8. */
        public String valueText() {
            return value == null ? null : new String(value, UTF_8);
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof Header that && Objects.equals(name, that.name) && Arrays.equals(value, that.value);
        }

        @Override
        public int hashCode() {
            return Objects.hash(name, Arrays.hashCode(value));
        }

        @Override
        public String toString() {
            return name + "=" + shown(value);
        }
    }

    /** Converts bytes to an object. Kafka's deserializers fit as {@code deserializer::deserialize}. */
    @FunctionalInterface
    public interface Deserializer<T> {
        T deserialize(String topic, byte[] data) throws Exception;
    }

    /** The key as UTF-8. */
    public String keyText() {
        return key == null ? null : new String(key, UTF_8);
    }

    /** The value as UTF-8. */
    public String valueText() {
        return value == null ? null : new String(value, UTF_8);
    }

    /**
     * Parses the value as JSON, so that it equals {@code Map.of("cups", 2, "price", 3.5)} if that was written. An
     * integer is the smallest of Integer, Long and BigInteger that fits, and any other number is a Double.
     *
     * @return a map, list, string, number or boolean, or null for a tombstone and for JSON's null
     * @throws IllegalArgumentException if the value is not JSON
     */
    public Object valueJson() {
        return valueAs(TopicRecord::json);
    }

    /** Parses the key as JSON, like {@link #valueJson}. */
    public Object keyJson() {
        return keyAs(TopicRecord::json);
    }

    /**
     * Converts the value with the application's deserializer: {@code valueAs(deserializer::deserialize)}.
     *
     * @throws IllegalArgumentException if the deserializer fails
     */
    public <T> T valueAs(Deserializer<T> deserializer) {
        return deserialized("value", value, deserializer);
    }

    /** Converts the key with a deserializer, like {@link #valueAs}. */
    public <T> T keyAs(Deserializer<T> deserializer) {
        return deserialized("key", key, deserializer);
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof TopicRecord that && Arrays.deepEquals(fields(), that.fields());
    }

    @Override
    public int hashCode() {
        return Arrays.deepHashCode(fields());
    }

    /** Shows bytes as a quoted string if they are text, and otherwise in hexadecimal. */
    @Override
    public String toString() {
        return "TopicRecord[topic=" + topic + ", partition=" + partition + ", offset=" + offset + ", timestamp="
                + timestamp + ", key=" + shown(key) + ", value=" + shown(value) + ", headers=" + headers + "]";
    }

    private Object[] fields() {
        return new Object[] {topic, partition, offset, timestamp, key, value, headers};
    }

    private <T> T deserialized(String part, byte[] data, Deserializer<T> deserializer) {
        try {
            return deserializer.deserialize(topic, data);
        } catch (Exception error) {
            String message = String.format("cannot deserialize the %s %.200s at offset %d of %s-%d: %s",
                    part, shown(data), offset, topic, partition, error);
            throw new IllegalArgumentException(message, error);
        }
    }

    private static Object json(String topic, byte[] data) throws CharacterCodingException {
        return data == null ? null : Json.parseData(UTF_8.newDecoder().decode(ByteBuffer.wrap(data)).toString());
    }

    private static String shown(byte[] data) {
        if (data == null) {
            return "null";
        }
        String text = new String(data, UTF_8);
        // U+FFFD replaces the bytes that are not UTF-8.
        boolean isBinary = text.chars().anyMatch(c -> c == 0xFFFD || c < ' ' && !Character.isWhitespace(c));
        return isBinary ? "0x" + HexFormat.of().formatHex(data) : "'" + text + "'";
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
