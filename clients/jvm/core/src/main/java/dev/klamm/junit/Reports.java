package dev.klamm.junit;

import dev.klamm.Klamm;
import dev.klamm.KlammException;
import java.time.Instant;

/** Prints what the brokers saw during a failed test. */
final class Reports {
    private Reports() {
    }

    static void print(Klamm klamm, String test, Instant since) {
        try {
            String text = klamm.report(since);
            if (!text.isEmpty()) {
                System.err.println("klamm at " + klamm.bootstrapServers() + " during " + test + ":\n" + text);
            }
        } catch (KlammException | IllegalStateException error) {
            System.err.println("klamm has no report for " + test + ": " + error.getMessage());
        }
    }
}
