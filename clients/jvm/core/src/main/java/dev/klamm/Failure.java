package dev.klamm;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Pattern;

/**
 * A pause, an isolation, an expired certificate, an outage or a stopped node. A test framework's integration undoes it
 * when its test ends.
 */
public final class Failure {
    private enum Kind { PAUSE, ISOLATION, EXPIRED_CERTIFICATE, OUTAGE, STOPPED_NODE, BY_RULE }

    /** Matches the control of a rule that may cause a failure. */
    private static final Pattern FAILING_CONTROL = Pattern.compile("\\b(pause|isolate|rotate_certificates)\\b");
    private static final List<String> RECOVERIES = List.of("recover", "reset", "restore");
    /** The actions that end a node's process, and with it a pause or an isolation. */
    private static final List<String> STOPS = List.of("kill", "stop", "restart", "relocate");

    private final Controls controls;
    private final Kind kind;
    private final Object nodeId;
    private final AtomicBoolean hasEnded = new AtomicBoolean();

    private Failure(Controls controls, Kind kind, Object nodeId) {
        this.kind = kind;
        this.nodeId = nodeId;
        // A test may close an attached cluster before it is known to have failed.
        this.controls = outlastsPassedTest() ? Controls.at(controls.controlUrl()) : controls;
    }

    /** Returns the failure that a control causes, if it causes one. */
    static Optional<Failure> of(Controls controls, String name, Map<String, ?> arguments) {
        Kind kind = switch (name) {
            case "node" -> switch (String.valueOf(arguments.get("do"))) {
                case "pause" -> Kind.PAUSE;
                case "isolate" -> Kind.ISOLATION;
                case "kill", "stop" -> Kind.STOPPED_NODE;
                default -> null;
            };
            case "outage" -> Kind.OUTAGE;
            case "rotate_certificates" -> isExpired(arguments) ? Kind.EXPIRED_CERTIFICATE : null;
            case "fault" -> FAILING_CONTROL.matcher("" + arguments.get("control")).find() ? Kind.BY_RULE : null;
            default -> null;
        };
        return Optional.ofNullable(kind).map(found -> new Failure(controls, found, arguments.get("id")));
    }

    private static boolean isExpired(Map<String, ?> arguments) {
        return String.valueOf(arguments.get("expired")).equals("true");
    }

    /** Notes a control that has succeeded. Returns whether this failure is over. */
    boolean isOverAfter(String name, Map<String, ?> arguments) {
        boolean isOfNode = name.equals("node") && String.valueOf(nodeId).equals("" + arguments.get("id"));
        String action = isOfNode ? "" + arguments.get("do") : "";
        boolean endsHold = RECOVERIES.contains(name) || name.equals("outage") || STOPS.contains(action);
        boolean isEnded = switch (kind) {
            case PAUSE -> endsHold || action.equals("resume");
            case ISOLATION -> endsHold || action.equals("rejoin");
            case EXPIRED_CERTIFICATE -> RECOVERIES.contains(name)
                    || name.equals("rotate_certificates") && !isExpired(arguments);
            case OUTAGE -> List.of("end_outage", "reset", "restore").contains(name);
            case STOPPED_NODE -> name.equals("end_outage") || List.of("start", "restart").contains(action);
            case BY_RULE -> false;
        };
        if (isEnded) {
            hasEnded.set(true);
        }
        return hasEnded.get();
    }

    /** Notes that the failure has ended with its cluster. */
    void forget() {
        hasEnded.set(true);
    }

    /** Returns whether a test that has passed leaves this failure to later tests, as it does an outage. */
    public boolean outlastsPassedTest() {
        return kind == Kind.OUTAGE || kind == Kind.STOPPED_NODE;
    }

    /** Warns that a test's reset or restore is about to end this failure, which a wider scope has caused. */
    public void warnOfReset() {
        String what = switch (kind) {
            case PAUSE -> "the pause of node " + nodeId;
            case ISOLATION -> "the isolation of node " + nodeId;
            case EXPIRED_CERTIFICATE -> "the expired certificate";
            case OUTAGE -> "the outage";
            default -> null;
        };
        if (what != null && !hasEnded.get()) {
            Warnings.warn("a reset or restore ends " + what + ", which was set up outside this test, so the tests go "
                    + "on without it: cause the failure after each reset");
        }
    }

    /** Ends the failure, or prints a warning if that is not possible. Later calls do nothing. */
    public void undo() {
        if (hasEnded.getAndSet(true)) {
            return;
        }
        try {
            switch (kind) {
                case PAUSE -> controls.call("node", "id", nodeId, "do", "resume");
                case ISOLATION -> controls.call("node", "id", nodeId, "do", "rejoin");
                case STOPPED_NODE -> controls.call("node", "id", nodeId, "do", "start");
                case EXPIRED_CERTIFICATE -> controls.rotateCertificates();
                case OUTAGE -> controls.endOutage();
                default -> controls.recover();
            }
        } catch (KlammException | IllegalStateException error) {
            // A conflict means that something else has ended the failure, for example a rule's control.
            if (!(error instanceof ControlException refusal && refusal.status() == 409)) {
                Warnings.warn("cannot undo a failure that the test has caused: " + error);
            }
        }
    }
}
