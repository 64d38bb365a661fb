package dev.klamm;

import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

/** A rule that {@link Controls#fault} has added. Use it in try-with-resources. */
public final class Fault implements AutoCloseable {
    private final Controls controls;
    private final long id;
    private final boolean mayAddRules;
    /** The ids of the rules that this rule's control has added. */
    private final Set<Long> addedRules = new TreeSet<>();
    private Map<String, Object> lastState;
    private boolean hasShownHits;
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
        hasShownHits = true;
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

    /**
     * Removes the rule. Throws AssertionError, once, if its control has failed, or it is required and never applied.
     * The rules that its control has added stay until their test ends.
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
        String text = Json.string(lastState, "text");
        if (failsTest(lastState) && onlyWarns && isUnused(lastState)) {
            Controls.warn(text + ". If that is intended, make the rule optional");
        } else if (failsTest(lastState)) {
            Controls.warnOfFailedClose(text);
            throw new AssertionError(text);
        }
    }

    /**
     * Closes a rule that its test has left open on a cluster without the JUnit extension. If the test has read the
     * hits, it may expect none, so an unused rule gets only a warning.
     */
    public synchronized void closeLeftOver() {
        mayBeUnused |= hasShownHits;
        close();
    }

    /** Registers the added rules, so that they are checked too. The report lists only those since the last reset. */
    synchronized void findAddedRules() {
        if (!mayAddRules) {
            return;
        }
        Map<String, Object> report = controls.within(Duration.ZERO).reportSince(Instant.EPOCH);
        for (Map<String, Object> state : Json.objects(report.get("faults"))) {
            long added = Json.number(state, "id");
            if (Long.valueOf(id).equals(state.get("added_by")) && addedRules.add(added)) {
                controls.added(new Fault(controls, added, true));
            }
        }
    }

    private static boolean failsTest(Map<String, Object> state) {
        return !state.getOrDefault("failure", "").equals("") || isUnused(state) && !(Boolean) state.get("is_optional");
    }

    private static boolean isUnused(Map<String, Object> state) {
        return Json.number(state, "hits") + Json.number(state, "hits_before_reset") == 0;
    }
}
