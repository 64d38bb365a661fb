package dev.klamm;

/** The application under test has crashed, or could not be started or stopped. A task's exception is the cause. */
public final class ApplicationException extends KlammException {
    private static final long serialVersionUID = 1L;

    ApplicationException(String message) {
        super(message);
    }

    ApplicationException(String message, Throwable cause) {
        super(message, cause);
    }
}
