package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.function.Supplier;

/**
 * The controls of a cluster. Each returns when its effect holds on all running nodes, or throws ControlException.
 * An interruption, as from JUnit's {@code @Timeout}, ends a wait.
 */
public abstract class Controls {
    /** What has happened in a group. */
    public record Event(Instant time, String group, String kind, String text, String memberId, String clientId) {
    }

    /** The effects of {@link #advance}. */
    public record Advanced(long expiredMembers, long keptMembers, long abortedTransactions, long deletedRecords,
            long expiredOffsets) {
    }

    /** The effects of {@link #expireTokens}. OAuth tokens cannot be counted. */
    public record ExpiredTokens(long sessions, long delegationTokens) {
    }

    /**
     * What {@link #node} does. PAUSE freezes a node as SIGSTOP does, until RESUME. ISOLATE cuts it off from the other
     * nodes but not from clients, until REJOIN. RELOCATE restarts it with other ports for clients.
     */
    public enum NodeAction { KILL, STOP, START, RESTART, PAUSE, RESUME, ISOLATE, REJOIN, RELOCATE }

    /**
     * The result of {@link #node(int, NodeAction, Boolean)}. The strings are null after other actions.
     *
     * @param state "paused", "isolated" or "running", after PAUSE, RESUME, ISOLATE and REJOIN
     * @param hasFailedOver whether the other nodes have replaced a paused or isolated node
     * @param address the node's new address after RELOCATE
     */
    public record NodeState(int id, boolean isRunning, String state, boolean hasFailedOver, String address,
            String bootstrapServers) {
    }

    /** The ids of the nodes that were paused or isolated, and whether the certificate was expired. */
    public record Recovered(List<Integer> nodes, boolean hasReplacedCertificate) {
    }

    /** The brokers' certificate. The serial number is hexadecimal. */
    public record Certificate(String serialNumber, Instant notAfter) {
    }

    /** The number of checks for absence that {@link #recheck} has repeated, and how many had returned too early. */
    public record Rechecked(long checks, long tooEarly) {
    }

    /** The protocol of a group's members. */
    public enum GroupType { CLASSIC, CONSUMER, SHARE, STREAMS }

    /** The default timeouts in seconds of the controls that have more than 10. */
    private static final Map<String, Integer> LONG_TIMEOUTS =
            Map.of("reset", 30, "create_topic", 30, "end_outage", 120, "restore", 120);
    /** How many characters of a command's output before and after the stop the cluster gets. */
    private static final int JUDGED_MAX = 1 << 20;
    private static final int TIMED_OUT = 408;
    /** The status of an unexpected record, and of a finding that fails the test. */
    private static final int UNEXPECTED = 417;
    private static final Duration RESPONSE_GRACE = Duration.ofSeconds(30);

    Controls() {
    }

    /** The controls of a cluster that something else has started. */
    public static Controls at(URI url) {
        return new Controls() {
            @Override
            public URI controlUrl() {
                return url;
            }
        };
    }

    public abstract URI controlUrl();

    /** The same controls with another timeout than 10 s: {@code klamm.within(ofMinutes(1)).awaitLag("billing", 0)}. */
    public Controls within(Duration timeout) {
        return new Controls() {
            @Override
            public URI controlUrl() {
                return Controls.this.controlUrl();
            }

            @Override
            Duration timeout(String control) {
                return timeout;
            }

            @Override
            protected ClusterScope scope() {
                return Controls.this.scope();
            }

            @Override
            protected boolean excusesShownRules() {
                return Controls.this.excusesShownRules();
            }

            @Override
            protected void resetting() {
                Controls.this.resetting();
            }

            @Override
            void relocated(Map<String, Object> state) {
                Controls.this.relocated(state);
            }

            @Override
            <T> T guarded(Supplier<T> wait) {
                return Controls.this.guarded(wait);
            }
        };
    }

    /** Returns to the state after the start. Clients can stay connected. */
    public void reset() {
        call("reset");
    }

    /** Resets the cluster, but keeps some of "users", "acls", "quotas" and "settings" as they are now. */
    public void resetKeeping(String... kept) {
        call("reset", "keep", List.of(kept));
    }

    /**
     * Resets like {@link #resetKeeping}, but only empties the topics that are not declared, such as those of Spring's
     * NewTopic beans. They keep their partitions and settings.
     */
    public void resetKeepingTopics(String... alsoKept) {
        call("reset", "keep_topics", true, "keep", alsoKept.length == 0 ? null : List.of(alsoKept));
    }

    public void createTopic(String topic, int partitions) {
        call("create_topic", "topic", topic, "partitions", partitions);
    }

    public void createTopic(String topic, int partitions, int replicationFactor, Map<String, ?> config) {
        call("create_topic", "topic", topic, "partitions", partitions, "replication_factor", replicationFactor,
                "config", config);
    }

    /** Adds partitions until the topic has {@code total}. */
    public void addPartitions(String topic, int total) {
        call("add_partitions", "topic", topic, "total", total);
    }

    public void deleteTopic(String topic) {
        call("delete_topic", "topic", topic);
    }

    /** Deletes all records of a topic, as retention does. */
    public void deleteRecords(String topic) {
        call("delete_records", "topic", topic);
    }

    /** Deletes the records before an offset, in one partition or with null in all. */
    public void deleteRecords(String topic, Integer partition, long before) {
        call("delete_records", "topic", topic, "partition", partition, "before", before);
    }

    /** Writes one record. {@link Batch} lists the types that a value can have. Fault rules do not apply. */
    public Produced produce(String topic, Object value) {
        return produce(Batch.to(topic).value(value));
    }

    public Produced produce(String topic, Object key, Object value) {
        return produce(Batch.to(topic).key(key).value(value));
    }

    public Produced produce(Batch batch) {
        batch.warnOfLosses();
        return Produced.of(Json.object(control("produce", Json.withTypes(batch.arguments))));
    }

    /** Commits an open transaction, such as one of {@link #produce(Batch)} or of a killed application. */
    public void commitTransaction(String transactionalId) {
        call("end_transaction", "transactional_id", transactionalId);
    }

    public void abortTransaction(String transactionalId) {
        call("end_transaction", "transactional_id", transactionalId, "commit", false);
    }

    /** Sets the committed offsets of a group that has no members, in one topic or with null in all of its topics. */
    public GroupOffsets seek(String group, String topic, Position to) {
        return GroupOffsets.of(call("seek", "group", group, "topic", topic, "to", to.argument));
    }

    public GroupOffsets seek(String group, String topic, int partition, Position to) {
        return GroupOffsets.of(call("seek", "group", group, "topic", topic, "partition", partition, "to", to.argument));
    }

    /** Seeks like {@link #seek(String, String, Position)}, and gives a missing group this type. */
    public GroupOffsets seek(String group, String topic, Position to, GroupType type) {
        return GroupOffsets.of(call("seek", "group", group, "topic", topic, "to", to.argument, "type", word(type)));
    }

    public GroupOffsets seek(String group, String topic, int partition, Position to, GroupType type) {
        return GroupOffsets.of(call("seek", "group", group, "topic", topic, "partition", partition, "to", to.argument,
                "type", word(type)));
    }

    /** Returns a group's committed offset and lag in each partition. */
    public GroupOffsets offsets(String group) {
        return offsets(group, null);
    }

    public GroupOffsets offsets(String group, String topic) {
        return GroupOffsets.of(call("offsets", "group", group, "topic", topic));
    }

    /** Returns which records a share group has accepted, rejected or dropped since the last reset. */
    public Settlements settlements(String group) {
        return settlements(group, null);
    }

    public Settlements settlements(String group, String topic) {
        return Settlements.of(call("settlements", "group", group, "topic", topic));
    }

    /** Lists what clients have sent since the last reset, and what they got back. */
    public RequestLog requests(RequestQuery query) {
        query.warnOfLosses();
        return RequestLog.of(Json.object(control("requests", query.arguments)));
    }

    /**
     * Asserts that a topic has got exactly these records since the test began. Each map has the fields to match, as in
     * {@link RecordQuery#where}. An empty list waits until the groups have committed the test's input. The topic is
     * checked once more at the test's end, or before its next {@code produce} or {@code reset}.
     *
     * <pre>{@code
     * klamm.expect("invoices", List.of(Map.of("key", "ann", "value", Map.of("cents", 700))));
     * klamm.expect("orders-dlq", List.of());
     * }</pre>
     *
     * @return the records as JSON objects, with their keys and values decoded, in the order of the list
     * @throws AssertionError if the topic has another record, or at the timeout
     */
    public List<Map<String, Object>> expect(String topic, List<? extends Map<String, ?>> records) {
        return expect(topic, records, Duration.ZERO);
    }

    /** Watches the topic for a time, instead of waiting until the input is delivered or committed. */
    public List<Map<String, Object>> expect(String topic, List<? extends Map<String, ?>> records, Duration during) {
        Object filters = Json.data(records);
        try {
            return rows("expect", "topic", topic, "records", filters, "during", withUnit(during));
        } catch (ControlException error) {
            if (error.status() == TIMED_OUT) {
                throw new AssertionError(error.getMessage());
            }
            throw error;
        }
    }

    /** Keeps findings of these kinds, such as "unread-input", from failing the rest of the current test. */
    public void allow(String... kinds) {
        call("allow_in_scope", "allow", List.of(kinds));
    }

    /** Waits until a group is stable with so many members, and reads all its partitions. */
    public void awaitMembers(String group, int members) {
        awaitMembers(group, null, members);
    }

    /** Waits until a group is stable with so many members, and reads all partitions of one topic. */
    public void awaitMembers(String group, String topic, int members) {
        call("wait", "group", group, "topic", topic, "members", members);
    }

    /** Waits like {@link #awaitMembers(String, int)}, but also counts members that the test has killed. */
    public void awaitMembersEvenIfDisconnected(String group, int members) {
        call("wait", "group", group, "members", members, "disconnected_ok", true);
    }

    /** Waits until a group has no members. It need not have existed. */
    public void awaitEmptyOrMissingGroup(String group) {
        call("wait", "group", group, "members", 0, "missing_ok", true);
    }

    /** Waits until at most so many records follow the committed offsets of a group. */
    public void awaitLag(String group, long lag) {
        awaitLag(group, null, lag);
    }

    public void awaitLag(String group, String topic, long lag) {
        call("wait", "group", group, "topic", topic, "lag", lag);
    }

    public void awaitLag(String group, String topic, int partition, long lag) {
        call("wait", "group", group, "topic", topic, "partition", partition, "lag", lag);
    }

    /** Waits until a topic has at least so many committed records. */
    public void awaitRecords(String topic, long records) {
        call("wait", "topic", topic, "records", records);
    }

    public void awaitRecords(String topic, int partition, long records) {
        call("wait", "topic", topic, "partition", partition, "records", records);
    }

    /** Throws a {@link ControlException} if a topic has more committed records. A missing topic has none. */
    public void checkMaxRecords(String topic, long records) {
        call("wait", "topic", topic, "max_records", records);
    }

    /** Keeps checking for a time, for an application that may write later. That time is added to the timeout. */
    public void checkMaxRecords(String topic, long records, Duration during) {
        call("wait", "topic", topic, "max_records", records, "during", withUnit(during));
    }

    /** Waits until all replicas of all partitions are in sync, for example after a broker has come back. */
    public void awaitInSync() {
        awaitInSync(null);
    }

    public void awaitInSync(String topic) {
        call("wait", "in_sync", true, "topic", topic);
    }

    /** Checks again that no record has come after {@code expect} or {@code checkMaxRecords}, as a test's end does. */
    public Rechecked recheck() {
        return recheck(null);
    }

    public Rechecked recheck(String topic) {
        Map<String, Object> counts = call("recheck", "topic", topic);
        return new Rechecked(Json.number(counts, "checks"), Json.number(counts, "too_early"));
    }

    /** The committed records, by partition and offset. */
    public List<TopicRecord> records(String topic) {
        return rows("records", "topic", topic).stream().map(TopicRecord::of).toList();
    }

    public List<TopicRecord> records(String topic, int partition) {
        return rows("records", "topic", topic, "partition", partition).stream().map(TopicRecord::of).toList();
    }

    /** The committed records as JSON objects, in which a "key" or "value" that names a schema is its content. */
    public List<Map<String, Object>> decodedRecords(String topic) {
        return rows("records", "topic", topic, "decode", true);
    }

    /** Waits for the committed records that a query asks for, and returns them. */
    public List<TopicRecord> records(RecordQuery query) {
        return find(query, false, null).stream().map(TopicRecord::of).toList();
    }

    /** Waits for the committed records that also match a predicate, by default for one. */
    public List<TopicRecord> records(RecordQuery query, Predicate<TopicRecord> predicate) {
        return find(query, false, row -> predicate.test(TopicRecord.of(row))).stream().map(TopicRecord::of).toList();
    }

    public List<Map<String, Object>> decodedRecords(RecordQuery query) {
        return find(query, true, null);
    }

    public List<Map<String, Object>> decodedRecords(RecordQuery query, Predicate<Map<String, Object>> predicate) {
        return find(query, true, predicate);
    }

    /**
     * Returns records like {@link #decodedRecords}, but also decodes plain JSON, and works without the registry.
     * Integers are Long, and other numbers BigDecimal; {@link TopicRecord#valueJson} has Integer and Double instead. If
     * a value is not JSON, the record has the key "error".
     */
    public List<Map<String, Object>> jsonRecords(RecordQuery query) {
        return find(query, "json", null);
    }

    public List<Map<String, Object>> jsonRecords(RecordQuery query, Predicate<Map<String, Object>> predicate) {
        return find(query, "json", predicate);
    }

    private List<Map<String, Object>> find(RecordQuery query, Object decode, Predicate<Map<String, Object>> predicate) {
        query.warnOfLosses();
        Map<String, Object> arguments = Json.withTypes(
                decode.equals(false) ? query.arguments : Json.with(query.arguments, "decode", decode));
        return predicate == null ? Json.objects(control("records", arguments)) : readPages(arguments, predicate);
    }

    /** Reads a topic's new records until enough match. The predicate runs in the test, so klamm cannot apply it. */
    private List<Map<String, Object>> readPages(Map<String, Object> query, Predicate<Map<String, Object>> predicate) {
        int wanted = (Integer) query.getOrDefault("count", 1);
        List<Map<String, Object>> matching = new ArrayList<>();
        long cursor = 0;
        do {
            Map<String, Object> arguments = new LinkedHashMap<>(query);
            arguments.putAll(Map.of("count", wanted, "cursor", cursor, "matched", matching.size()));
            Map<String, Object> page = Json.object(control("records", arguments));
            if ((Boolean) page.get("is_first")) {
                matching.clear();
            }
            Json.objects(page.get("records")).stream().filter(predicate).forEach(matching::add);
            cursor = Json.number(page, "cursor");
        } while (matching.size() < wanted);
        return matching.stream().sorted(Comparator.comparingLong(row -> Json.number(row, "partition"))).toList();
    }

    /** Who has joined, left or was removed, and why the group has rebalanced. With null, for all groups. */
    public List<Event> events(String group) {
        return rows("events", "group", group).stream().map(row -> new Event(
                Instant.ofEpochMilli(Json.number(row, "time")), Json.string(row, "group"), Json.string(row, "kind"),
                Json.string(row, "text"), Json.string(row, "member_id"), Json.string(row, "client_id"))).toList();
    }

    /** Explains a failed test: likely causes, a timeline, the topics and groups, and the requests with errors. */
    public String report() {
        return report(Instant.EPOCH);
    }

    public String report(Instant since) {
        return Json.string(reportSince(since), "text");
    }

    /** Returns the report as data. A timeout of zero omits the causes, observations, topics and groups. */
    public Report reportDetails(Instant since) {
        return Report.of(reportSince(since));
    }

    /** Adds a line to the report's timeline. */
    public void note(String text) {
        note(text, false, null);
    }

    /**
     * Adds a line to the report's timeline.
     *
     * @param isCause whether to list the line among the likely causes too
     * @param topic null, or a topic whose records the test has waited for in vain; the report looks for the reason
     */
    public void note(String text, boolean isCause, String topic) {
        call("note", "text", text, "is_cause", isCause, "topic", topic);
    }

    /** Adds a line about an application. The cluster chooses the line of output to quote. */
    void noteApplication(String text, boolean isCause, String output, boolean hasEnded) {
        String line = Json.wellFormed(text);
        String printed = output.isEmpty() ? null : Json.wellFormed(output);
        call("note", "text", line, "is_cause", isCause, "output", printed, "has_ended", hasEnded ? true : null);
    }

    List<String> groupsLeftUnasked(long sinceMs) {
        return rows("events", "unasked_since", sinceMs).stream().map(row -> Json.string(row, "group")).toList();
    }

    /** Asks whether a command has failed. {@code status} is null unless it answers the request to stop. */
    Map<String, Object> judgeShutdown(Integer status, Integer expected, String before, String after, String leftGroup) {
        return call("judge_shutdown", "status", status, "stop_status", expected, "before", judged(before),
                "after", judged(after), "left_group", leftGroup, "option", "stopStatus");
    }

    private static String judged(String output) {
        return output.isEmpty() ? null : Json.wellFormed(output.substring(Math.max(output.length() - JUDGED_MAX, 0)));
    }

    String redact(String output) {
        String text = Json.wellFormed(output);
        return Json.string(call("note", "text", text, "is_recorded", false), "text");
    }

    /**
     * Adds a fault rule, which ends with its try-with-resources block, its JUnit test or its cluster. That throws
     * AssertionError if the rule's control has failed, or if the rule has never applied and is not optional.
     */
    public Fault fault(Rule rule) {
        rule.warnOfLosses();
        return new Fault(this, Json.number(send("fault", Json.with(rule.keys, "has_handle", true)), "id"));
    }

    /** Removes all fault rules, and releases what they hold. */
    public void clearFaults() {
        call("clear");
    }

    /** Ends the sessions of all members of a group, as if they had been silent. */
    public void expel(String group) {
        expel(group, "*");
    }

    public void expel(String group, String clientIdPattern) {
        call("expel", "group", group, "client_id", clientIdPattern);
    }

    /** Returns the new epoch when the group is stable again. */
    public int rebalance(String group) {
        return (int) Json.number(call("rebalance", "group", group), "epoch");
    }

    /** Makes the broker {@code to} the leader, or with null any other. Returns its id. */
    public int moveLeader(String topic, int partition, Integer to) {
        return (int) Json.number(call("move", "topic", topic, "partition", partition, "to", to), "leader");
    }

    public int moveGroupCoordinator(String group, Integer to) {
        return (int) Json.number(call("move", "group", group, "to", to), "leader");
    }

    public int moveTransactionCoordinator(String transactionalId, Integer to) {
        return (int) Json.number(call("move", "transactional_id", transactionalId, "to", to), "leader");
    }

    public void node(int id, NodeAction action) {
        node(id, action, null);
    }

    /**
     * Changes a node, and returns its state.
     *
     * @param failover null for the default, or false to make PAUSE and ISOLATE return before other nodes take over
     */
    public NodeState node(int id, NodeAction action, Boolean failover) {
        Map<String, Object> state = call("node", "id", id, "failover", failover, "do", word(action));
        return new NodeState(id, (Boolean) state.get("is_running"), Json.string(state, "state"),
                (Boolean) state.getOrDefault("has_failed_over", false), Json.string(state, "address"),
                Json.string(state, "bootstrap_servers"));
    }

    /** Ends all pauses and isolations, and replaces an expired certificate. */
    public Recovered recover() {
        Map<String, Object> result = call("recover");
        List<Integer> nodes = ((List<?>) result.get("nodes")).stream().map(id -> ((Number) id).intValue()).toList();
        return new Recovered(nodes, (Boolean) result.get("has_replaced_certificate"));
    }

    /** Makes the brokers present a new certificate to new connections. The cluster needs "tls" or "mtls". */
    public Certificate rotateCertificates() {
        return rotateCertificates(false);
    }

    /** Rotates like {@link #rotateCertificates()}, optionally to a certificate that has expired. */
    public Certificate rotateCertificates(boolean expired) {
        Map<String, Object> result = call("rotate_certificates", "expired", expired);
        return new Certificate(Json.string(result, "serial_number"),
                OffsetDateTime.parse(Json.string(result, "not_after")).toInstant());
    }

    /** Kills all nodes at once. They keep their data and ports. */
    public void outage() {
        call("outage");
    }

    /** Starts all nodes that are not running, and waits up to 2 minutes until every partition has a leader again. */
    public void endOutage() {
        call("end_outage");
    }

    /** Expires the SASL sessions of the users that match a pattern such as "*". Returns the number of sessions. */
    public long expireSessions(String userPattern) {
        return expireSessions(userPattern, "*");
    }

    public long expireSessions(String userPattern, String clientIdPattern) {
        return Json.number(call("expire_sessions", "user", userPattern, "client_id", clientIdPattern), "sessions");
    }

    /** Expires the OAuth and delegation tokens of the users that match a pattern, together with their sessions. */
    public ExpiredTokens expireTokens(String userPattern) {
        Map<String, Object> counts = call("expire_tokens", "user", userPattern);
        return new ExpiredTokens(Json.number(counts, "sessions"), Json.number(counts, "delegation_tokens"));
    }

    /** Makes all that exists now older. Members that are alive stay in their groups. */
    public Advanced advance(Duration by) {
        Map<String, Object> counts = call("advance", "by", withUnit(by));
        return new Advanced(Json.number(counts, "expired_members"), Json.number(counts, "kept_members"),
                Json.number(counts, "aborted_transactions"), Json.number(counts, "deleted_records"),
                Json.number(counts, "expired_offsets"));
    }

    /** Compacts a topic now. Returns the number of removed records. */
    public long compact(String topic) {
        return Json.number(call("compact", "topic", topic), "removed_records");
    }

    /** Remembers the state of the cluster. Returns the id for {@link #restore}, which only this cluster knows. */
    public int snapshot() {
        return (int) Json.number(call("snapshot"), "id");
    }

    public void restore(int snapshot) {
        call("restore", "id", snapshot);
    }

    /** Runs a control by its name. Returns its whole result as maps, lists, strings, numbers and booleans. */
    public Object control(String name, Map<String, ?> arguments) {
        if (name.equals("reset") || name.equals("restore")) {
            resetting();
        }
        Object result;
        try {
            result = isWait(name, arguments) ? guarded(() -> send(name, arguments)) : send(name, arguments);
        } catch (ControlException error) {
            if (error.status() == UNEXPECTED) {
                throw new AssertionError(error.getMessage());
            }
            throw error;
        }
        if (name.equals("node") && Json.object(result).containsKey("bootstrap_servers")) {
            relocated(Json.object(result));
        }
        return result;
    }

    /** Returns the report without marking the rules' hits as seen, because its callers omit them. */
    private Map<String, Object> reportSince(Instant since) {
        return Json.object(send("report", Map.of("since", since.toEpochMilli(), "hides_hits", true)));
    }

    /** Returns whether a control waits for the application. With 0 hits, "wait" only reads the state of a rule. */
    private static boolean isWait(String name, Map<String, ?> arguments) {
        if (name.equals("records")) {
            return arguments.get("where") != null || !String.valueOf(arguments.get("count")).matches("null|0");
        }
        return name.equals("expect") || name.equals("wait") && !String.valueOf(arguments.get("hits")).equals("0");
    }

    Object send(String name, Map<String, ?> arguments) {
        return send(name, arguments, Controls::warn);
    }

    static void warn(String text) {
        Warnings.warn(text);
    }

    /**
     * Prints a failure that a close is about to throw. If the block has thrown too, try-with-resources only attaches
     * the failure to that exception, which assertThrows or a catch may discard. A close cannot tell.
     */
    static void warnOfFailedClose(String failure) {
        warn("a check has failed, even if the test passes: " + failure);
    }

    /** Runs a control, and passes each of its warnings to {@code onWarning}. */
    Object send(String name, Map<String, ?> arguments, Consumer<String> onWarning) {
        Map<String, Object> all = new LinkedHashMap<>(arguments);
        if (all.put("timeout", withUnit(timeout(name))) != null) {
            throw new IllegalArgumentException("use within(Duration) to set the timeout of a control");
        }
        ClusterScope scope = scope();
        if (scope != null) {
            all.put("scope", scope.id);
            scope.hasRules.compareAndSet(false, name.equals("fault") || name.equals("expect"));
        }
        byte[] body = Json.write(all).getBytes(UTF_8);
        try {
            URI url = URI.create(controlUrl() + "/control/" + name);
            HttpURLConnection connection = (HttpURLConnection) url.toURL().openConnection(Proxy.NO_PROXY);
            int limitMs = responseLimitMs(name, arguments.get("during"));
            connection.setConnectTimeout(Math.max(limitMs, 1));
            connection.setReadTimeout(Math.max(limitMs, 1));
            connection.setDoOutput(true);
            connection.setFixedLengthStreamingMode(body.length); // otherwise the JDK can send a request twice
            connection.setRequestProperty("Content-Type", "application/json");
            connection.setRequestProperty("Connection", "close");
            try (OutputStream request = connection.getOutputStream()) {
                request.write(body);
            }
            Object result = result(connection);
            String warnings = connection.getHeaderField("Klamm-Warnings");
            if (warnings != null) {
                ((List<?>) Json.parse(warnings)).forEach(text -> onWarning.accept((String) text));
            }
            return result;
        } catch (IOException error) {
            throw new KlammException("klamm did not respond to the control " + name + ": " + error, error);
        }
    }

    /** klamm adds `during` to the timeout. Only klamm reads other units than ms, so those have no limit here. */
    private int responseLimitMs(String name, Object during) {
        String text = during == null ? "0ms" : during.toString();
        if (!text.matches("\\d+ms")) {
            return Integer.MAX_VALUE;
        }
        double duringMs = Double.parseDouble(text.replace("ms", ""));
        return (int) Math.min(timeout(name).plus(RESPONSE_GRACE).toMillis() + duringMs, Integer.MAX_VALUE);
    }

    private static Object result(HttpURLConnection connection) throws IOException {
        int status = connection.getResponseCode();
        try (InputStream response = status == 200 ? connection.getInputStream() : connection.getErrorStream()) {
            if (response == null) {
                throw new ControlException("the control port responded with status " + status, status, Map.of());
            }
            Object result = Json.parse(new String(response.readAllBytes(), UTF_8));
            if (status != 200) {
                Object saw = Json.object(result).get("saw");
                throw new ControlException(
                        Json.string(result, "error"), status, saw instanceof Map ? Json.object(saw) : Map.of());
            }
            return result;
        }
    }

    /** Returns the scope that a call of this thread belongs to, or null for the cluster's own. */
    protected ClusterScope scope() {
        return null;
    }

    /** Returns whether a rule may stay unused once the test has read its hits. */
    protected boolean excusesShownRules() {
        return true;
    }

    /** Is called with the result of a relocation. */
    void relocated(Map<String, Object> state) {
    }

    /** Is called before a reset or a restore. */
    protected void resetting() {
    }

    /** Runs a wait, which an interruption or the crash of an application can end. */
    <T> T guarded(Supplier<T> wait) {
        return Supervisor.interruptibly(wait, new CompletableFuture<>());
    }

    Duration timeout(String control) {
        return Duration.ofSeconds(LONG_TIMEOUTS.getOrDefault(control, 10));
    }

    Map<String, Object> call(String name, Object... pairs) {
        return Json.object(control(name, Json.of(pairs)));
    }

    private List<Map<String, Object>> rows(String name, Object... pairs) {
        return Json.objects(control(name, Json.withTypes(Json.of(pairs), name.equals("expect"))));
    }

    private static String word(Enum<?> constant) {
        return constant.name().toLowerCase(Locale.ROOT);
    }

    /** klamm suspects that a large bare number, which is in seconds, was meant as milliseconds. */
    private static String withUnit(Duration duration) {
        return duration.toMillis() + "ms";
    }
}
