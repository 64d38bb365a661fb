import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;

/** Random values for one version of a message, as JSON. The same seed gives the same values. */
final class Values {
    /** What is unusual about the values. */
    enum Kind {
        /** A new object. */
        DEFAULT,
        /** Defaults, with one element in each array. */
        DEFAULT_NESTED,
        /** Null wherever it is possible. */
        NULLS,
        /** Null in all fields but structs and arrays. */
        NULLS_DEEP,
        SMALL,
        /** All tagged fields, and unknown ones. */
        TAGS,
        /** Strings, bytes and arrays whose lengths take several bytes. */
        LONG,
        /** The ends of the ranges of numbers. */
        EXTREME;

        boolean isRandom() {
            return compareTo(SMALL) >= 0;
        }
    }

    private static final JsonNodeFactory JSON = JsonNodeFactory.instance;
    private static final String[] WORDS = {
        "alpha", "broker", "topic-0", "grüppe", "消费者", "кластер", "🦆kafka🚀", "a", "", "x.y_z-1", "Ünïcödé",
        "\u0000nul", "line\nbreak", "\"quoted\\", "e\u0301", "\uFFFD", "𝔘𝔫𝔦", "PLAINTEXT", "host.example"
    };
    private static final double[] FLOATS = {
        0.0, -0.0, 1.5, -2.25, Double.MAX_VALUE, Double.MIN_VALUE, -Double.MAX_VALUE, Math.PI, 1e-300, 123456789.0
    };
    private static final byte[] RECORDS = MessageType.bytes(MemoryRecords.withRecords(Compression.NONE,
            new SimpleRecord(1700000000000L, "k".getBytes(), "v".getBytes())).buffer());

    private final Random random;
    private final Kind kind;
    private final short version;
    /** Fields and elements that may still be made: messages stay readable. */
    private int budget;
    private int longValuesLeft = 3;

    Values(Random random, Kind kind, short version) {
        this.random = random;
        this.kind = kind;
        this.version = version;
        this.budget = kind == Kind.LONG ? 420 : 160;
    }

    ObjectNode struct(List<SchemaField> fields, int depth) {
        ObjectNode struct = JSON.objectNode();
        for (SchemaField field : fields) {
            if (!field.versions.contain(version)) continue;
            if (field.isTagged(version) && random.nextDouble() >= likelihood(field)) continue;
            struct.set(field.jsonName, value(field, depth));
        }
        return struct;
    }

    /** That a tagged field is there. */
    private double likelihood(SchemaField field) {
        return switch (kind) {
            case DEFAULT_NESTED -> 0;
            case NULLS -> field.nullable.contain(version) ? 1 : 0.3;
            case TAGS, NULLS_DEEP -> 1;
            default -> 0.5;
        };
    }

    private JsonNode value(SchemaField field, int depth) {
        if (field.nullable.contain(version) && isNull(field)) return JSON.nullNode();
        if (field.isArray) return array(field, depth);
        if (field.isStruct()) return struct(field.fields, depth + 1);
        budget--;
        return plain(field.type, "null".equals(field.defaultValue) ? null : field.defaultValue);
    }

    private boolean isNull(SchemaField field) {
        return switch (kind) {
            case NULLS -> true;
            case NULLS_DEEP -> !field.isStruct();
            case DEFAULT_NESTED -> "null".equals(field.defaultValue);
            case TAGS -> false;
            default -> random.nextInt(6) == 0;
        };
    }

    private ArrayNode array(SchemaField field, int depth) {
        int size = switch (kind) {
            case DEFAULT_NESTED -> field.isTagged(version) ? 0 : 1;
            case NULLS, NULLS_DEEP -> 1;
            default -> random.nextInt(5) == 0 ? 0 : 1 + random.nextInt(depth < 2 ? 3 : 2);
        };
        if (kind == Kind.TAGS && field.isTagged(version)) size = Math.max(size, 1);
        boolean isLong = kind == Kind.LONG && longValuesLeft > 0 && budget > 200 && random.nextInt(3) == 0;
        if (isLong) {
            longValuesLeft--;
            size = 127 + random.nextInt(3) + (field.isStruct() ? 0 : random.nextInt(40));
            boolean isSmall = !field.isStruct() && !Set.of("string", "uuid").contains(field.element);
            if (!field.isStruct() && random.nextInt(12) == 0 && isSmall) size = 2048;
        }
        if (budget <= 0) size = Math.min(size, kind == Kind.DEFAULT_NESTED || kind == Kind.TAGS ? 1 : 0);
        ArrayNode array = JSON.arrayNode();
        for (int i = 0; i < size; i++) {
            budget--;
            if (field.isStruct() && isLong) budget = 0; // the elements of a long array have short arrays
            array.add(field.isStruct() ? struct(field.fields, depth + 1) : plain(field.element, null));
        }
        return array;
    }

    private JsonNode plain(String type, String defaultValue) {
        String given = defaultValue == null || defaultValue.isEmpty() ? null : defaultValue;
        boolean isDefault = kind == Kind.DEFAULT_NESTED;
        return switch (type) {
            case "bool" -> JSON.booleanNode(isDefault ? "true".equals(given) : bool(given));
            case "int8" -> JSON.numberNode((int) integer(given, Byte.MIN_VALUE, Byte.MAX_VALUE));
            case "int16" -> JSON.numberNode((int) integer(given, Short.MIN_VALUE, Short.MAX_VALUE));
            case "uint16" -> JSON.numberNode((int) integer(given, 0, 65535));
            case "int32" -> JSON.numberNode((int) integer(given, Integer.MIN_VALUE, Integer.MAX_VALUE));
            case "uint32" -> JSON.numberNode(integer(given, 0, 4294967295L));
            case "int64" -> JSON.numberNode(integer(given, Long.MIN_VALUE, Long.MAX_VALUE));
            case "float64" -> JSON.numberNode(isDefault ? given == null ? 0 : Double.parseDouble(given) : real());
            case "uuid" -> JSON.textNode((isDefault ? Uuid.ZERO_UUID : uuid()).toString());
            case "string" -> JSON.textNode(isDefault ? Objects.requireNonNullElse(given, "") : string());
            case "bytes" -> JSON.binaryNode(bytes());
            case "records" -> JSON.binaryNode(!isDefault && random.nextBoolean() ? RECORDS : bytes());
            default -> throw new IllegalStateException(type);
        };
    }

    private boolean bool(String given) {
        return kind == Kind.TAGS && given != null ? !given.equals("true") : random.nextBoolean();
    }

    private long integer(String given, long low, long high) {
        if (kind == Kind.DEFAULT_NESTED) return given == null ? 0 : Long.decode(given);
        return switch (kind == Kind.EXTREME ? random.nextInt(3) : 3 + random.nextInt(5)) {
            case 0 -> low;
            case 1 -> high;
            case 2 -> low < 0 ? -1 : 1;
            case 3 -> random.nextInt(100);
            case 4 -> low < 0 ? -1 - random.nextInt(100) : random.nextInt(100);
            case 5 -> Math.max(low, Math.min(high, random.nextLong() >>> random.nextInt(64)));
            case 6 -> Math.max(low, Math.min(high, random.nextLong() >> random.nextInt(64)));
            default -> Math.max(low, Math.min(high, 1 + random.nextInt(5000)));
        };
    }

    private double real() {
        if (random.nextInt(3) == 0) return random.nextGaussian() * Math.pow(10, random.nextInt(40) - 20);
        return FLOATS[random.nextInt(FLOATS.length)];
    }

    private Uuid uuid() {
        return switch (random.nextInt(kind == Kind.EXTREME ? 3 : 8)) {
            case 0 -> kind == Kind.TAGS ? new Uuid(7L, 8L) : Uuid.ZERO_UUID;
            case 1 -> new Uuid(0L, 1L);
            case 2 -> new Uuid(-1L, -1L);
            default -> new Uuid(random.nextLong(), random.nextLong());
        };
    }

    private String string() {
        if (kind == Kind.LONG && longValuesLeft > 0 && random.nextInt(4) == 0) {
            longValuesLeft--;
            int size = random.nextInt(8) == 0 ? 16200 + random.nextInt(400) : 120 + random.nextInt(200);
            String part = List.of("0123456789", "абв", "z").get(random.nextInt(3));
            int partBytes = part.getBytes(StandardCharsets.UTF_8).length;
            return part.repeat((size + partBytes - 1) / partBytes);
        }
        return switch (random.nextInt(5)) {
            case 0 -> WORDS[random.nextInt(WORDS.length)];
            case 1 -> WORDS[random.nextInt(WORDS.length)] + "-" + random.nextInt(100);
            case 2 -> kind == Kind.EXTREME ? "" : "s" + random.nextInt(1000);
            default -> "name-" + random.nextInt(1000);
        };
    }

    private byte[] bytes() {
        if (kind == Kind.DEFAULT_NESTED) return new byte[0];
        int size = random.nextInt(4) == 0 ? 0 : 1 + random.nextInt(24);
        if (kind == Kind.LONG && longValuesLeft > 0) {
            longValuesLeft--;
            size = random.nextInt(8) == 0 ? 16380 + random.nextInt(10) : 126 + random.nextInt(200);
        }
        byte[] bytes = new byte[size];
        if (size <= 1000) random.nextBytes(bytes);
        else for (int i = 0; i < size; i++) bytes[i] = (byte) (i * 7); // compresses well
        return bytes;
    }
}
