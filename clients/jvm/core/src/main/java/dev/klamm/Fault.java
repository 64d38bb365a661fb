package dev.klamm;

import java.util.Map;

/** A rule that {@link Controls#fault} has added. Use it in try-with-resources. */
public final class Fault implements AutoCloseable {
    private final Controls controls;
    private final ClusterScope scope;
    private final long id;
    /** The state at the rule's removal or its cluster's close, or null. */
    private Map<String, Object> lastState;
    private boolean isChecked;

    Fault(Controls controls, long id) {
        this.controls = controls;
        this.id = id;
        scope = controls.scope();
        if (scope != null) {
            scope.faults.add(this);
        }
    }

    public long id() {
        return id;
    }

    /** The number of requests to which the rule has applied, in the whole cluster. */
    public synchronized long hits() {
        if (lastState != null && isClusterClosed()) {
            return Json.number(lastState, "hits");
        }
        boolean excuses = controls.excusesShownRules();
        return Json.number(controls.call("wait", "fault", id, "hits", 0, "excuses", excuses), "hits");
    }

    /** Waits until the rule has applied at least so often. */
    public void awaitHits(int hits) {
        controls.call("wait", "fault", id, "hits", hits);
    }

    /** Removes the rule, and releases what it holds. */
    public synchronized void clear() {
        if (!isClusterClosed()) {
            remove(false);
        }
    }

    /**
     * Removes the rule. Throws AssertionError, once, if its control has failed, or it is required and never applied.
     * The rules that its control has added stay until their test ends.
     */
    @Override
    public synchronized void close() {
        if (isChecked || isClusterClosed()) { // the cluster's close has checked it
            return;
        }
        isChecked = true;
        remove(true);
        boolean isUnused = Json.number(lastState, "hits") + Json.number(lastState, "hits_before_reset") == 0;
        if (!lastState.get("failure").equals("") || isUnused && !(Boolean) lastState.get("is_optional")) {
            Controls.warnOfFailedClose(Json.string(lastState, "text"));
            throw new AssertionError(Json.string(lastState, "text"));
        }
    }

    /** Keeps the hits readable, because the cluster is about to close. */
    synchronized void saveState() {
        if (lastState == null) {
            lastState = controls.call("wait", "fault", id, "hits", 0);
        }
    }

    private void remove(boolean isJudged) {
        lastState = Json.objects(controls.call("clear", "id", id, "is_judged", isJudged).get("rules")).get(0);
    }

    private boolean isClusterClosed() {
        return scope != null && scope.isClosed.get();
    }
}
