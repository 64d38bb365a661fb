package dev.klamm;

import java.util.Locale;

/** The HTTP services of a broker. {@code HTTP} is one port for all that have none of their own. */
public enum Service {
    REGISTRY, REST, METRICS, CONSOLE, HTTP;

    String key() {
        return name().toLowerCase(Locale.ROOT);
    }
}
