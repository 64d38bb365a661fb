package dev.klamm;

import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * A test, a class, or the calls outside both, as a cluster knows them: with the failures, rules and checks of the calls
 * through it. Only a test framework's integration needs this class.
 */
public final class ClusterScope {
    public enum Outcome { PASSED, FAILED, SKIPPED }

    /** What the cluster has found at the end of a scope. {@code report} is empty unless the scope has failed. */
    public record Ending(List<AssertionError> failures, List<String> warnings, String report) {
    }

    private static final Duration TIMEOUT = Duration.ofSeconds(10);
    /** The end of a scope that has not passed starts its stopped nodes. */
    private static final Duration START_TIMEOUT = Duration.ofSeconds(120);

    /** Null once it could not begin or end. */
    volatile Long id;
    /** All scopes of a cluster share these flags. An attached cluster is not gone when it is closed. */
    final AtomicBoolean hasRules;
    final AtomicBoolean isClosed;
    final AtomicBoolean isGone;
    /** The rules whose handles the tests still have. */
    final Set<Fault> faults;
    private final URI url;

    /** Begins the scope for the calls outside tests. */
    ClusterScope(URI url, boolean fromStartup) {
        this(url, null, "run", fromStartup);
    }

    private ClusterScope(URI url, ClusterScope parent, String kind, boolean fromStartup) {
        this.url = url;
        hasRules = parent == null ? new AtomicBoolean() : parent.hasRules;
        isClosed = parent == null ? new AtomicBoolean() : parent.isClosed;
        isGone = parent == null ? new AtomicBoolean() : parent.isGone;
        faults = parent == null ? Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()))
                : parent.faults;
        try {
            id = Json.number(Controls.at(url).call("begin_scope", "scope", parent == null ? null : parent.id,
                    "kind", kind, "from_startup", fromStartup), "scope");
        } catch (KlammException error) {
            lose(error).ifPresent(Warnings::warn);
        }
    }

    /**
     * Gives up a scope that cannot begin or end, and returns the warning. The test may have killed the cluster on
     * purpose, so silence only gets one if there were rules or expectations.
     */
    private Optional<String> lose(KlammException error) {
        id = null;
        boolean matters = hasRules.getAndSet(false) || error instanceof ControlException;
        return matters ? Optional.of("cannot check the end of a test: " + error.getMessage()) : Optional.empty();
    }

    /** Begins a test or a class within this scope. With {@code fromStartup}, it owns the rules given at startup. */
    public ClusterScope begin(boolean isTest, boolean fromStartup) {
        return new ClusterScope(url, this, isTest ? "test" : "fixture", fromStartup);
    }

    /**
     * Ends the scope, and never throws. A later call handles a failure that has only turned up then.
     *
     * @param keepsOpen leaves the checks for a second call, after the applications have stopped
     * @param keepsRules leaves the rules of a class to its cluster
     */
    public Ending end(Outcome outcome, boolean keepsOpen, boolean keepsRules) {
        Ending ending = new Ending(new ArrayList<>(), new ArrayList<>(), "");
        if (id == null || isGone.get()) {
            return ending;
        }
        try {
            Map<String, Object> result = Controls.at(url).within(outcome == Outcome.PASSED ? TIMEOUT : START_TIMEOUT)
                    .call("end_scope", "scope", id, "outcome", outcome.name().toLowerCase(Locale.ROOT),
                            "keep_open", keepsOpen, "keep_rules", keepsRules);
            for (Map<String, Object> finding : Json.objects(result.get("findings"))) {
                if ((Boolean) finding.get("stops")) {
                    ending.failures.add(new AssertionError(Json.string(finding, "text")));
                } else {
                    ending.warnings.add(Json.string(finding, "text"));
                }
            }
            return new Ending(ending.failures, ending.warnings, Json.string(result, "report"));
        } catch (KlammException error) {
            lose(error).ifPresent(ending.warnings::add);
            return new Ending(ending.failures, ending.warnings, "klamm has no report: " + error.getMessage());
        }
    }

    /** Ends the checks for absence of a test that has failed, so that a reset or a close does not warn of them. */
    public void dropChecks() {
        try {
            Controls.at(url).send("recheck", Json.of("scope", id), text -> { });
        } catch (KlammException unavailable) {
            // The cluster has stopped.
        }
    }
}
