package dev.klamm;

import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Pattern;

/** A pause, an isolation or an expired certificate. A test framework's integration undoes it when its test ends. */
public final class Failure {
    private static final Map<String, String> UNDO_ACTIONS = Map.of("pause", "resume", "isolate", "rejoin");
    /** Matches the control of a rule that may cause a failure. */
    private static final Pattern FAILING_CONTROL = Pattern.compile("\\b(pause|isolate|rotate_certificates)\\b");

    private final Runnable undo;
    private final AtomicBoolean isUndone = new AtomicBoolean();

    private Failure(Runnable undo) {
        this.undo = undo;
    }

    /** Returns the failure that a control causes, if it causes one. */
    static Optional<Failure> of(Controls controls, String name, Map<String, ?> arguments) {
        String action = UNDO_ACTIONS.get(String.valueOf(arguments.get("do")));
        if (name.equals("node") && action != null) {
            Object id = arguments.get("id");
            return Optional.of(new Failure(() -> controls.call("node", "id", id, "do", action)));
        }
        if (name.equals("rotate_certificates") && String.valueOf(arguments.get("expired")).equals("true")) {
            return Optional.of(new Failure(controls::rotateCertificates));
        }
        if (name.equals("fault") && FAILING_CONTROL.matcher(String.valueOf(arguments.get("control"))).find()) {
            return Optional.of(new Failure(controls::recover));
        }
        return Optional.empty();
    }

    /** Ends the failure, or prints a warning if that is not possible. Later calls do nothing. */
    public void undo() {
        if (isUndone.getAndSet(true)) {
            return;
        }
        try {
            undo.run();
        } catch (KlammException | IllegalStateException error) {
            // A conflict means that the test has ended the failure itself, for example by killing the node.
            if (!(error instanceof ControlException refusal && refusal.status() == 409)) {
                Controls.warn("cannot undo a pause, an isolation or an expired certificate: " + error);
            }
        }
    }
}
