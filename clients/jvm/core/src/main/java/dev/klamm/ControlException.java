package dev.klamm;

import java.util.Map;

/** A control was refused or timed out. */
public final class ControlException extends KlammException {
    private static final long serialVersionUID = 1L;

    private final int status;
    private final transient Map<String, Object> saw;

    ControlException(String message, int status, Map<String, Object> saw) {
        super(message);
        this.status = status;
        this.saw = saw;
    }

    /** 400 for a wrong argument, 404 for an unknown name, 408 for a timeout, 409 if the cluster cannot do it. */
    public int status() {
        return status;
    }

    /** The last state that the control saw. */
    public Map<String, Object> saw() {
        return saw;
    }
}
