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
        new PrintStream(new FileOutputStream(FileDescriptor.err), true).print(framed(text));
    }

    /** Also writes to System.err, because Surefire 2 hides the process's own standard error. */
    static void printToBoth(String text) {
        printLoudly(text);
        System.err.print(framed(text));
    }

    private static String framed(String text) {
        return String.format("%s%nklamm: %s%n%1$s%n", "*".repeat(100), text);
    }
}
