package dev.klamm.spring;

import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;

/** Prints warnings in the same form as those of the cluster's process. */
final class Warnings {
    private Warnings() {
    }

    static void print(String text) {
        System.err.println("klamm: " + text);
    }

    /** Writes to the process's own standard error, because Gradle hides System.err by default. */
    static void printLoudly(String text) {
        String rule = "*".repeat(100);
        new PrintStream(new FileOutputStream(FileDescriptor.err), true).printf("%s%nklamm: %s%n%s%n", rule, text, rule);
    }
}
