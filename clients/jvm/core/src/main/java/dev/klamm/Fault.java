package dev.klamm;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

/** A rule that {@link Controls#fault} has added. Use it in try-with-resources. */
public final class Fault implements AutoCloseable {
    private final Controls controls;
    private final long id;
    private final boolean mayAddRules;
    /** The ids of the rules that this rule's control has added, directly or through further rules. */
    private final Set<Long> addedRules = new TreeSet<>();
    private Map<String, Object> lastState;
    volatile boolean isChecked;
    /** Whether the rule comes from {@link Controls#control}. */
    volatile boolean isByName;
    /** Whether a correct test may leave the rule unused, so that this gets only a warning. */
    volatile boolean mayBeUnused;

    Fault(Controls controls, long id, boolean mayAddRules) {
        this.controls = controls;
        this.id = id;
        this.mayAddRules = mayAddRules;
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
            lastState = cleared(id);
        }
    }

    /**
     * Removes the rule, and those that its control has added. Throws AssertionError, once, if the control of one has
     * failed, or one is required and never applied.
     */
    @Override
    public synchronized void close() {
        if (isChecked) {
            return;
        }
        isChecked = true;
        boolean onlyWarns = mayBeUnused; // clearing the rule inspects it
        clear();
        findAddedRules();
        List<Map<String, Object>> states = new ArrayList<>(List.of(lastState));
        addedRules.forEach(added -> states.add(cleared(added)));
        List<String> failures = states.stream().filter(Fault::failsTest).map(state -> Json.string(state, "text"))
                .toList();
        if (!failures.isEmpty() && onlyWarns && isUnused(lastState)) {
            Controls.warn(failures.get(0) + ". If that is intended, make the rule optional");
        } else if (!failures.isEmpty()) {
            throw new AssertionError(String.join("\n", failures));
        }
    }

    /** Looks up the added rules in the report. That lists only the rules since the last reset, oldest first. */
    synchronized void findAddedRules() {
        if (!mayAddRules) {
            return;
        }
        for (Map<String, Object> state : Json.objects(controls.within(Duration.ZERO).call("report").get("faults"))) {
            if (state.get("added_by") instanceof Long parent && (parent == id || addedRules.contains(parent))) {
                addedRules.add(Json.number(state, "id"));
            }
        }
    }

    private Map<String, Object> cleared(long rule) {
        return Json.objects(controls.call("clear", "id", rule).get("rules")).get(0);
    }

    private static boolean failsTest(Map<String, Object> state) {
        return !state.getOrDefault("failure", "").equals("") || isUnused(state) && !(Boolean) state.get("is_optional");
    }

    private static boolean isUnused(Map<String, Object> state) {
        return Json.number(state, "hits") + Json.number(state, "hits_before_reset") == 0;
    }
}
