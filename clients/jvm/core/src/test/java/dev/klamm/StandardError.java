package dev.klamm;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;

/** Captures System.err, where the package prints its warnings. */
final class StandardError {
    private StandardError() {
    }

    static String printedBy(Runnable work) {
        var output = new ByteArrayOutputStream();
        PrintStream before = System.err;
        System.setErr(new PrintStream(output));
        try {
            work.run();
        } finally {
            System.setErr(before);
        }
        return output.toString();
    }
}
