package dev.klamm;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/** JSON as maps, lists, strings, numbers and booleans. A library could conflict with the application's version. */
final class Json {
    private final String text;
    private int position;

    private Json(String text) {
        this.text = text;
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

    static String write(Object value) {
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

    /** Integers become Long if they fit, and other numbers BigDecimal. */
    static Object parse(String text) {
        try {
            return new Json(text).value();
        } catch (IndexOutOfBoundsException | IllegalArgumentException | ClassCastException error) {
            throw new KlammException("klamm sent invalid JSON", error);
        }
    }

    private Object value() {
        if (skip('{')) {
            Map<String, Object> object = new LinkedHashMap<>();
            while (!skip('}')) {
                String name = (String) value();
                skip(':');
                object.put(name, value());
                skip(',');
            }
            return object;
        }
        if (skip('[')) {
            List<Object> items = new ArrayList<>();
            while (!skip(']')) {
                items.add(value());
                skip(',');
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
        while (position < text.length() && ",]} \r\n".indexOf(text.charAt(position)) < 0) {
            position++;
        }
        String word = text.substring(start, position);
        return switch (word) {
            case "null" -> null;
            case "true", "false" -> Boolean.valueOf(word);
            case "NaN", "Infinity", "-Infinity" -> Double.valueOf(word);
            default -> word.matches("-?\\d+") && new BigInteger(word).bitLength() < Long.SIZE
                    ? Long.valueOf(word) : (Object) new BigDecimal(word);
        };
    }
}
