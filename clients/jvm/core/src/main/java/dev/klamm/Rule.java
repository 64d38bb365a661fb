package dev.klamm;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * A fault, and the requests to which it applies: {@code Rule.loseResponse().api("Produce").topic("orders")}. It applies
 * once, unless it has {@link #times}, {@link #nth} or {@link #follower}, or only counts. Each method returns a changed
 * copy.
 */
public final class Rule {
    final Map<String, Object> keys;
    private final Calls calls;

    private Rule(Map<String, Object> keys) {
        this(keys, Calls.NONE);
    }

    private Rule(Map<String, Object> keys, Calls calls) {
        this.keys = keys;
        this.calls = calls;
    }

    /** Responds with an error, such as "NOT_ENOUGH_REPLICAS". */
    public static Rule error(String name) {
        return new Rule(Json.of("do", "error", "error", name));
    }

    /** Responds with an error code. For the API "SchemaRegistry", it is an HTTP status such as 503. */
    public static Rule errorCode(int code) {
        return new Rule(Json.of("do", "error", "error", code));
    }

    /** Pauses the request and runs a control, in the syntax of {@code klamm control}: "expel billing". */
    public static Rule run(String control) {
        return new Rule(Json.of("do", "run", "control", control));
    }

    /** Pauses the request and runs a control, as in {@code run("expel", Map.of("group", "billing"))}. */
    public static Rule run(String name, Map<String, ?> arguments) {
        Object control = Json.data(Json.with(arguments, "name", name));
        return new Rule(Json.of("do", "run", "control", control));
    }

    /** Closes the connection before the request takes effect. */
    public static Rule loseRequest() {
        return new Rule(Json.of("do", "lose_request"));
    }

    /** Closes the connection after the request has taken effect. */
    public static Rule loseResponse() {
        return new Rule(Json.of("do", "lose_response"));
    }

    public static Rule delay(Duration by) {
        return new Rule(Json.of("do", "delay", "ms", by.toMillis()));
    }

    /** Keeps back the response until the rule is removed. */
    public static Rule hold() {
        return new Rule(Json.of("do", "hold"));
    }

    /** Never responds, and leaves the connection open. */
    public static Rule drop() {
        return new Rule(Json.of("do", "drop"));
    }

    /** Only counts its hits. */
    public static Rule count() {
        return new Rule(Json.of("do", "count"));
    }

    /** Sends only the first bytes, and closes the connection. */
    public static Rule cut(int bytes) {
        return new Rule(Json.of("do", "cut", "bytes", bytes));
    }

    public static Rule garble(int bytes) {
        return new Rule(Json.of("do", "garble", "bytes", bytes));
    }

    /** Makes a fetched batch fail its CRC check. The stored records stay whole. */
    public static Rule corrupt() {
        return new Rule(Json.of("do", "corrupt"));
    }

    public static Rule throttle(int bytesPerSecond) {
        return new Rule(Json.of("do", "throttle", "bytes_per_s", bytesPerSecond));
    }

    /** Names such as "Produce", or patterns. */
    public Rule api(String... names) {
        return with("api", List.of(names));
    }

    public Rule clientId(String pattern) {
        return with("client_id", pattern);
    }

    public Rule topic(String pattern) {
        return with("topic", pattern);
    }

    public Rule group(String pattern) {
        return with("group", pattern);
    }

    public Rule transactionalId(String pattern) {
        return with("transactional_id", pattern);
    }

    public Rule partition(int index) {
        return with("partition", index);
    }

    public Rule node(int id) {
        return with("node", id);
    }

    /** Selects the replica fetches of some brokers, such as "2", "2,3" or "*", instead of client requests. */
    public Rule follower(String ids) {
        return with("follower", ids);
    }

    /** Selects the requests of the API "SchemaRegistry" by their HTTP method. */
    public Rule method(String name) {
        return with("method", name);
    }

    /** Selects the requests of the API "SchemaRegistry" by their path. */
    public Rule path(String pattern) {
        return with("path", pattern);
    }

    /** Such as "9", "5-9" or "9+". */
    public Rule version(String range) {
        return with("version", range);
    }

    /** Which of the matching requests, such as "2", "2-4" or "3+". */
    public Rule nth(String range) {
        return with("nth", range);
    }

    /** 0 means no limit. */
    public Rule times(int limit) {
        return with("times", limit);
    }

    public Rule probability(double share) {
        return with("probability", share);
    }

    /** Delays, holds or drops the request, so that it has not taken effect. */
    public Rule onRequest() {
        return with("side", "request");
    }

    /** Runs the rule's control after the request has taken effect, and before the client gets the response. */
    public Rule onResponse() {
        return with("side", "response");
    }

    /** The request takes effect in spite of its error. */
    public Rule forward() {
        return with("forward", true);
    }

    /** The error is for the whole request, not only for the items that match. */
    public Rule whole() {
        return with("whole", true);
    }

    /** The test does not fail if the rule never applies. */
    public Rule optional() {
        return with("optional", true);
    }

    /** Any key of a rule, such as "name" or "seed". */
    public Rule with(String key, Object value) {
        Map<String, Object> changed = new LinkedHashMap<>(keys);
        changed.put(key, value);
        return new Rule(changed, calls.plus(key, value));
    }

    void warnOfLosses() {
        String patterns = "use a pattern, or a rule for each";
        String numbers = "use a rule for each";
        calls.warnOfLosses("Rule", Map.of("api", "write api(\"Produce\", \"Fetch\")", "nth", "write nth(\"2,4\")",
                "topic", patterns, "group", patterns, "client_id", patterns, "transactional_id", patterns,
                "partition", numbers, "node", numbers));
    }
}
