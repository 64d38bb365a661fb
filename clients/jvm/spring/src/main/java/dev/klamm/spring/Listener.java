package dev.klamm.spring;

import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.springframework.util.Assert;

/** An entry of the setting `listeners`. The name is in upper case, and an IPv6 host keeps its brackets. */
record Listener(String name, String host, int port) {
    private static final Pattern FORM = Pattern.compile("(.+)://(.*):(\\d{1,5})");

    static List<Listener> parse(String listeners) {
        List<Listener> parsed = Arrays.stream(listeners.split(",")).filter(entry -> !entry.isBlank()).map(entry -> {
            Matcher parts = FORM.matcher(entry.strip());
            Assert.isTrue(parts.matches(), () -> "listeners: expected NAME://host:port, but got '" + entry + "'");
            return new Listener(parts.group(1).toUpperCase(Locale.ROOT), parts.group(2),
                    Integer.parseInt(parts.group(3)));
        }).toList();
        Assert.notEmpty(parsed, "listeners: expected NAME://host:port, but the value is empty");
        return parsed;
    }

    Listener withPort(int other) {
        return new Listener(name, host, other);
    }

    @Override
    public String toString() {
        return name + "://" + host + ":" + port;
    }
}
