package dev.klamm.junit;

import dev.klamm.Klamm;
import dev.klamm.KlammException;
import java.time.Instant;

/** Prints what the brokers saw during a failed test. */
final class Reports {
    private Reports() {
    }

    /** Returns the text to print for a cluster without the extension, which is empty if nothing has happened. */
    static String text(Klamm klamm, String test, Instant since) {
        try {
            return titled(klamm, test, klamm.report(since));
        } catch (KlammException | IllegalStateException error) {
            return "klamm has no report for " + test + ": " + error.getMessage();
        }
    }

    static String titled(Klamm klamm, String test, String report) {
        return report.isEmpty() ? "" : "klamm at " + klamm.bootstrapServers() + " during " + test + ":\n" + report;
    }

    static void print(String text) {
        if (!text.isEmpty()) {
            System.err.println(text);
        }
    }
}
