package dev.klamm;

import java.util.LinkedHashSet;
import java.util.Locale;
import java.util.Optional;
import java.util.Set;

/**
 * The warnings of one test. They fail it if KLAMM_FAIL_ON_WARNINGS or the system property klamm.failOnWarnings is set.
 * Only a test framework's integration needs this class.
 *
 * <p>A warning is never thrown where it arises, because assertThrows or the application could catch it there.
 */
public final class Warnings {
    private static final String VARIABLE = "KLAMM_FAIL_ON_WARNINGS";
    private static final String PROPERTY = "klamm.failOnWarnings";
    /** Has the warnings that belong to no running test. The next test or cluster that ends takes them. */
    private static final Warnings OUTSIDE_TESTS = new Warnings(null);
    /** A test's threads inherit this, so that parallel tests get their own warnings. */
    private static final ThreadLocal<Warnings> OF_THREAD = new InheritableThreadLocal<>();

    private final Warnings outer;
    private final Set<String> texts = new LinkedHashSet<>();
    private boolean hasEnded;

    private Warnings(Warnings outer) {
        this.outer = outer;
    }

    /** Collects the warnings of the calling thread and of the threads that it starts, until {@link #end}. */
    public static synchronized Warnings begin() {
        Warnings begun = new Warnings(current());
        OF_THREAD.set(begun);
        return begun;
    }

    /** Stops collecting, and returns the failure that the warnings cause, if any. */
    public Optional<AssertionError> end() {
        synchronized (Warnings.class) {
            hasEnded = true;
            texts.addAll(OUTSIDE_TESTS.texts);
            OUTSIDE_TESTS.texts.clear();
            return take();
        }
    }

    /** Stops collecting for a test that cannot fail any more. The warnings from outside tests stay for the next one. */
    public void discard() {
        synchronized (Warnings.class) {
            hasEnded = true;
        }
    }

    /** Prints a warning about a test, which may fail that test. */
    public static void warn(String text) {
        print(text);
        if (areFailures()) {
            synchronized (Warnings.class) {
                current().texts.add(text);
            }
        }
    }

    /** Prints a warning about the installation, which fails no test. */
    static void print(String text) {
        System.err.println("klamm: " + text);
    }

    /** Returns the failure that the warnings so far cause, unless a running test will take them. */
    static synchronized Optional<AssertionError> takeOutsideTests() {
        return current() == OUTSIDE_TESTS ? OUTSIDE_TESTS.take() : Optional.empty();
    }

    /** Reads the option. Throws IllegalArgumentException if its value is invalid. */
    static boolean areFailures() {
        String name = System.getProperty(PROPERTY) == null ? VARIABLE : PROPERTY;
        String value = System.getProperty(PROPERTY, System.getenv().getOrDefault(VARIABLE, ""));
        return switch (value.strip().toLowerCase(Locale.ROOT)) {
            case "1", "true" -> true;
            case "", "0", "false" -> false;
            default -> throw new IllegalArgumentException(name + " must be 1, true, 0 or false, not '" + value + "'");
        };
    }

    private static Warnings current() {
        Warnings found = OF_THREAD.get();
        while (found != null && found.hasEnded) {
            found = found.outer;
        }
        return found == null ? OUTSIDE_TESTS : found;
    }

    private Optional<AssertionError> take() {
        if (texts.isEmpty()) {
            return Optional.empty();
        }
        String message = "klamm has warned, and warnings are set to fail tests:\n" + String.join("\n", texts);
        texts.clear();
        return Optional.of(new AssertionError(message));
    }
}
