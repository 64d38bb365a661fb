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

    /** Prints twice, because Gradle hides System.err by default, and Surefire 2 the process's own standard error. */
    static void printLoudly(String text) {
        String framed = String.format("%s%nklamm: %s%n%1$s%n", "*".repeat(100), text);
        new PrintStream(new FileOutputStream(FileDescriptor.err), true).print(framed);
        System.err.print(framed);
    }
}
