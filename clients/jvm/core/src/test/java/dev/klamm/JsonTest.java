package dev.klamm;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.math.BigDecimal;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class JsonTest {
    @Test
    void textStaysText() {
        var value = Map.of("a\"\\\n", List.of("Käse \uD83E\uDDC0\0", true, Long.MIN_VALUE, Map.of(), List.of()));
        assertEquals(value, Json.parse(Json.write(value)));
        assertEquals("\"\\/\b\f\n\r\t", Json.parse("\"\\\"\\\\\\/\\b\\f\\n\\r\\t\""));
    }

    @Test
    void numbersKeepTheirDigits() {
        assertEquals(Arrays.asList(null, new BigDecimal("0.10"), new BigDecimal("18446744073709551615")),
                Json.parse("[null, 0.10, 18446744073709551615]"));
    }

    @Test
    void invalidTextIsAnError() {
        for (String text : List.of("", "{", "[}", "{1: 2}", "\"a", "\"\\x\"", "usage")) {
            assertThrows(KlammException.class, () -> Json.parse(text), text);
        }
    }
}
