package dev.klamm;

/** klamm was not found, did not start, or cannot be reached. */
public class KlammException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    KlammException(String message) {
        super(message);
    }

    KlammException(String message, Throwable cause) {
        super(message, cause);
    }
}
