package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.reflect.Array;
import java.lang.reflect.RecordComponent;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.time.temporal.TemporalAccessor;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.UUID;
import java.util.function.Function;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/** JSON as maps, lists, strings, numbers and booleans. A library could conflict with the application's version. */
final class Json {
    private static final Pattern NUMBER = Pattern.compile("-?(0|[1-9]\\d*)(\\.\\d+)?([eE][-+]?\\d+)?");
    private static final Pattern INTEGER = Pattern.compile("-?\\d+");

    /** JSON, with those of its strings that stand for times or for bytes. */
    record Typed(Object json, Set<String> times, Set<String> bytes) {
    }

    /** A number that is written exactly as it was read. */
    private record Digits(String text) {
    }

    private final String text;
    private final Function<String, ?> toNumber;
    private int position;

    private Json(String text, Function<String, ?> toNumber) {
        this.text = text;
        this.toNumber = toNumber;
    }

    /** An object from pairs of name and value, without those whose value is null. */
    static Map<String, Object> of(Object... pairs) {
        Map<String, Object> object = new LinkedHashMap<>();
        for (int i = 0; i < pairs.length; i += 2) {
            if (pairs[i + 1] != null) {
                object.put((String) pairs[i], pairs[i + 1]);
            }
        }
        return object;
    }

    /** Returns a copy of an object with one more field. */
    static Map<String, Object> with(Map<String, ?> object, String name, Object value) {
        Map<String, Object> changed = new LinkedHashMap<>(object);
        changed.put(name, value);
        return changed;
    }

    /** Copies a test's own data for {@link #write}, which would turn an unknown object into its string. */
    static Object data(Object value) {
        if (value == null || value instanceof Number || value instanceof Boolean) {
            return value;
        } else if (value instanceof byte[] bytes) {
            String text = Base64.getEncoder().encodeToString(bytes);
            return new Typed(Map.of("base64", text), Set.of(), Set.of(text));
        } else if (isTime(value)) {
            return new Typed(value.toString(), Set.of(value.toString()), Set.of());
        } else if (value instanceof ByteBuffer buffer) {
            byte[] bytes = new byte[buffer.remaining()];
            buffer.duplicate().get(bytes);
            return data(bytes);
        } else if (value instanceof Map<?, ?> map) {
            Map<String, Object> object = new LinkedHashMap<>();
            map.forEach((name, item) -> object.put(fieldName(name), data(item)));
            return object;
        } else if (value instanceof Collection<?> items) {
            return items.stream().map(Json::data).toList();
        } else if (value.getClass().isArray()) {
            return IntStream.range(0, Array.getLength(value)).mapToObj(i -> data(Array.get(value, i))).toList();
        }
        Optional<Object> byJackson = Jackson.data(value);
        if (byJackson.isPresent()) {
            return byJackson.get();
        } else if (value instanceof Record) {
            return components(value);
        } else if (value instanceof CharSequence || value instanceof Character || value instanceof Enum
                || value instanceof UUID || value instanceof TemporalAccessor || value instanceof Path) {
            return value.toString();
        }
        throw new IllegalArgumentException("klamm cannot write a " + value.getClass().getName()
                + " as JSON: serialize it first, or pass a Map or a Java record");
    }

    private static String fieldName(Object key) {
        boolean isAnnotatable = key instanceof Enum;
        return isAnnotatable && data(key) instanceof Typed typed && typed.json instanceof String name ? name : "" + key;
    }

    static boolean isTime(Object value) {
        return value instanceof Instant || value instanceof OffsetDateTime || value instanceof ZonedDateTime
                || value instanceof LocalDateTime;
    }

    /**
     * Adds the list of times and bytes to the arguments of "produce" or "records". klamm needs it to find a time in
     * another spelling, and to convert a value with a schema.
     */
    static Map<String, Object> withTypes(Map<String, Object> arguments) {
        return withTypes(arguments, arguments.containsKey("where"));
    }

    static Map<String, Object> withTypes(Map<String, Object> arguments, boolean hasFilter) {
        Set<String> times = new TreeSet<>();
        Set<String> bytes = new TreeSet<>();
        boolean isConverted = hasFilter;
        for (Object part : Reachable.from(List.of(arguments), Integer.MAX_VALUE)) {
            if (part instanceof Typed typed) {
                times.addAll(typed.times);
                bytes.addAll(typed.bytes);
            } else if (part instanceof Map<?, ?> fields) {
                isConverted |= fields.containsKey("key_schema") || fields.containsKey("value_schema");
            }
        }
        return !isConverted || times.isEmpty() && bytes.isEmpty() ? arguments
                : with(arguments, "types", Map.of("times", times, "bytes", bytes));
    }

    private static Map<String, Object> components(Object record) {
        Map<String, Object> object = new LinkedHashMap<>();
        for (RecordComponent component : record.getClass().getRecordComponents()) {
            try {
                component.getAccessor().trySetAccessible();
                object.put(component.getName(), data(component.getAccessor().invoke(record)));
            } catch (ReflectiveOperationException error) {
                throw new IllegalArgumentException("klamm cannot read " + component + ": serialize it first", error);
            }
        }
        return object;
    }

    /** Replaces lone surrogates, which klamm refuses. */
    static String wellFormed(String text) {
        return new String(text.getBytes(UTF_8), UTF_8);
    }

    @SuppressWarnings("unchecked")
    static Map<String, Object> object(Object value) {
        return (Map<String, Object>) value;
    }

    static List<Map<String, Object>> objects(Object value) {
        return ((List<?>) value).stream().map(Json::object).toList();
    }

    static long number(Object object, String name) {
        return ((Number) object(object).get(name)).longValue();
    }

    static String string(Object object, String name) {
        return (String) object(object).get(name);
    }

    static List<String> strings(Object object, String name) {
        return ((List<?>) object(object).get(name)).stream().map(String::valueOf).toList();
    }

    /** Reads milliseconds since the epoch, which can have a fraction or be null. */
    static Instant time(Object object, String name) {
        Object millis = object(object).get(name);
        if (millis instanceof BigDecimal exact) {
            return Instant.EPOCH.plusNanos(exact.movePointRight(6).longValue());
        }
        return millis == null ? null : Instant.ofEpochMilli((Long) millis);
    }

    static String write(Object value) {
        if (value instanceof Typed typed) {
            return write(typed.json);
        }
        if (value instanceof Digits digits) {
            return digits.text;
        }
        if (value instanceof Map<?, ?> map) {
            return map.entrySet().stream().map(entry -> write("" + entry.getKey()) + ":" + write(entry.getValue()))
                    .collect(Collectors.joining(",", "{", "}"));
        }
        if (value instanceof Collection<?> items) {
            return items.stream().map(Json::write).collect(Collectors.joining(",", "[", "]"));
        }
        if (value == null || value instanceof Number || value instanceof Boolean) {
            return String.valueOf(value);
        }
        if (value instanceof byte[]) {
            return write(data(value));
        }
        StringBuilder quoted = new StringBuilder("\"");
        for (char c : value.toString().toCharArray()) {
            if (c < ' ' || c > '~' || c == '"' || c == '\\') {
                quoted.append(String.format("\\u%04x", (int) c));
            } else {
                quoted.append(c);
            }
        }
        return quoted.append('"').toString();
    }

    /** Parses what klamm has sent. Integers become Long if they fit, and other numbers BigDecimal. */
    static Object parse(String text) {
        try {
            return new Json(text, Json::exactNumber).whole();
        } catch (IllegalArgumentException error) {
            throw new KlammException("klamm sent invalid JSON", error);
        }
    }

    /** Parses an application's JSON. Numbers get the types of Java's literals. Throws IllegalArgumentException. */
    static Object parseData(String text) {
        return new Json(text, Json::literalNumber).whole();
    }

    /** Parses JSON for {@link #write}, which keeps the form of its numbers. Throws IllegalArgumentException. */
    static Object parseVerbatim(String text) {
        return new Json(text, Digits::new).whole();
    }

    private static Number exactNumber(String word) {
        if (INTEGER.matcher(word).matches() && new BigInteger(word).bitLength() < Long.SIZE) {
            return Long.valueOf(word);
        }
        return new BigDecimal(word);
    }

    private static Number literalNumber(String word) {
        if (!INTEGER.matcher(word).matches()) {
            return Double.valueOf(word);
        }
        BigInteger integer = new BigInteger(word);
        if (integer.bitLength() < Integer.SIZE) {
            return integer.intValue();
        }
        return integer.bitLength() < Long.SIZE ? (Number) integer.longValue() : integer;
    }

    private Object whole() {
        try {
            Object value = value();
            require(text.substring(position).isBlank());
            return value;
        } catch (IndexOutOfBoundsException | IllegalArgumentException error) {
            throw new IllegalArgumentException("invalid JSON near character " + position);
        }
    }

    private static void require(boolean isValid) {
        if (!isValid) {
            throw new IllegalArgumentException();
        }
    }

    private Object value() {
        if (skip('{')) {
            Map<String, Object> object = new LinkedHashMap<>();
            while (!skip('}')) {
                require((object.isEmpty() || skip(',')) && skip('"'));
                String name = restOfString();
                require(skip(':'));
                object.put(name, value());
            }
            return object;
        }
        if (skip('[')) {
            List<Object> items = new ArrayList<>();
            while (!skip(']')) {
                require(items.isEmpty() || skip(','));
                items.add(value());
            }
            return items;
        }
        return skip('"') ? restOfString() : literal();
    }

    private boolean skip(char expected) {
        while (text.charAt(position) <= ' ') {
            position++;
        }
        boolean matches = text.charAt(position) == expected;
        position += matches ? 1 : 0;
        return matches;
    }

    private String restOfString() {
        StringBuilder result = new StringBuilder();
        for (char c = text.charAt(position++); c != '"'; c = text.charAt(position++)) {
            if (c != '\\') {
                result.append(c);
            } else if (text.charAt(position) == 'u') {
                result.append((char) Integer.parseInt(text, position + 1, position + 5, 16));
                position += 5;
            } else {
                result.append("\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(text.charAt(position++))));
            }
        }
        return result.toString();
    }

    private Object literal() {
        int start = position;
        while (position < text.length() && ",]} \t\r\n".indexOf(text.charAt(position)) < 0) {
            position++;
        }
        String word = text.substring(start, position);
        return switch (word) {
            case "null" -> null;
            case "true", "false" -> Boolean.valueOf(word);
            case "NaN", "Infinity", "-Infinity" -> Double.valueOf(word);
            default -> {
                require(NUMBER.matcher(word).matches());
                yield toNumber.apply(word);
            }
        };
    }
}
