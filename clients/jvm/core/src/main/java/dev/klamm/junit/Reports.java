package dev.klamm.junit;

import dev.klamm.Klamm;
import dev.klamm.KlammException;
import java.time.Instant;

/** Prints what the brokers saw during a failed test. */
final class Reports {
    private Reports() {
    }

    /** Returns the text to print, which is empty if nothing has happened. */
    static String text(Klamm klamm, String test, Instant since) {
        try {
            String text = klamm.report(since);
            return text.isEmpty() ? "" : "klamm at " + klamm.bootstrapServers() + " during " + test + ":\n" + text;
        } catch (KlammException | IllegalStateException error) {
            return "klamm has no report for " + test + ": " + error.getMessage();
        }
    }

    static void print(String text) {
        if (!text.isEmpty()) {
            System.err.println(text);
        }
    }
}
