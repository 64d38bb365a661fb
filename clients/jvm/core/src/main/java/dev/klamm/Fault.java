package dev.klamm;

import java.util.Map;

/** A rule that {@link Controls#fault} has added. Use it in try-with-resources. */
public final class Fault implements AutoCloseable {
    private final Controls controls;
    private final long id;
    private Map<String, Object> lastState;
    private boolean isChecked;

    Fault(Controls controls, long id) {
        this.controls = controls;
        this.id = id;
    }

    public long id() {
        return id;
    }

    /** The number of requests to which the rule has applied, in the whole cluster. */
    public synchronized long hits() {
        return Json.number(lastState != null ? lastState : controls.call("wait", "fault", id, "hits", 0), "hits");
    }

    /** Waits until the rule has applied at least so often. */
    public void awaitHits(int hits) {
        controls.call("wait", "fault", id, "hits", hits);
    }

    /** Removes the rule, and releases what it holds. */
    public synchronized void clear() {
        if (lastState == null) {
            lastState = Json.objects(controls.call("clear", "id", id).get("rules")).get(0);
        }
    }

    /** Removes the rule. Throws AssertionError, once, if its control failed, or it is required and never applied. */
    @Override
    public synchronized void close() {
        if (isChecked) {
            return;
        }
        isChecked = true;
        clear();
        boolean isUnused = hits() + Json.number(lastState, "hits_before_reset") == 0;
        boolean hasFailed = !lastState.getOrDefault("failure", "").equals("");
        if (hasFailed || isUnused && !(Boolean) lastState.get("is_optional")) {
            throw new AssertionError(lastState.get("text"));
        }
    }
}
