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
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/** The controls of a cluster. Each returns when its effect holds on all running nodes, or throws ControlException. */
public abstract class Controls {
    /** What has happened in a group. */
    public record Event(Instant time, String group, String kind, String text, String memberId, String clientId) {
    }

    /** The effects of {@link #advance}. */
    public record Advanced(long expiredMembers, long keptMembers, long abortedTransactions, long deletedRecords) {
    }

    /** What {@link #node} does. */
    public enum NodeAction { KILL, STOP, START, RESTART }

    private static final Duration DEFAULT_TIMEOUT = Duration.ofSeconds(10);
    private static final Duration RESET_TIMEOUT = Duration.ofSeconds(30);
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
            protected void added(Fault fault) {
                Controls.this.added(fault);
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

    public void createTopic(String topic, int partitions) {
        call("create_topic", "topic", topic, "partitions", partitions);
    }

    public void createTopic(String topic, int partitions, int replicationFactor, Map<String, ?> config) {
        call("create_topic", "topic", topic, "partitions", partitions, "replication_factor", replicationFactor,
                "config", config);
    }

    /** Waits until a group is stable with so many members, and reads all its partitions. */
    public void awaitMembers(String group, int members) {
        awaitMembers(group, null, members);
    }

    /** Waits until a group is stable with so many members, and reads all partitions of one topic. */
    public void awaitMembers(String group, String topic, int members) {
        call("wait", "group", group, "topic", topic, "members", members);
    }

    /** Waits until at most so many records follow the committed offsets of a group. */
    public void awaitLag(String group, long lag) {
        awaitLag(group, null, lag);
    }

    public void awaitLag(String group, String topic, long lag) {
        call("wait", "group", group, "topic", topic, "lag", lag);
    }

    /** Waits until a topic has at least so many committed records. */
    public void awaitRecords(String topic, long records) {
        call("wait", "topic", topic, "records", records);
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

    /** Who has joined, left or was removed, and why the group has rebalanced. With null, for all groups. */
    public List<Event> events(String group) {
        return rows("events", "group", group).stream().map(row -> new Event(
                Instant.ofEpochMilli(Json.number(row, "time")), Json.string(row, "group"), Json.string(row, "kind"),
                Json.string(row, "text"), Json.string(row, "member_id"), Json.string(row, "client_id"))).toList();
    }

    /** Requests with errors, events of groups, warnings and fault rules since the last reset, for people. */
    public String report() {
        return report(Instant.EPOCH);
    }

    public String report(Instant since) {
        return Json.string(call("report", "since", since.toEpochMilli()), "text");
    }

    public Fault fault(Rule rule) {
        Fault fault = new Fault(this, Json.number(control("fault", rule.keys), "id"));
        added(fault);
        return fault;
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
        call("node", "id", id, "do", action.name().toLowerCase(Locale.ROOT));
    }

    /** Makes all that exists now older. Members that are alive stay in their groups. */
    public Advanced advance(Duration by) {
        Map<String, Object> counts = call("advance", "by", seconds(by));
        return new Advanced(Json.number(counts, "expired_members"), Json.number(counts, "kept_members"),
                Json.number(counts, "aborted_transactions"), Json.number(counts, "deleted_records"));
    }

    /** Compacts a topic now. Returns the number of removed records. */
    public long compact(String topic) {
        return Json.number(call("compact", "topic", topic), "removed_records");
    }

    /** Remembers the state of the cluster. Returns the id for {@link #restore}. */
    public int snapshot() {
        return (int) Json.number(call("snapshot"), "id");
    }

    public void restore(int snapshot) {
        call("restore", "id", snapshot);
    }

    /** Runs a control by its name. Returns its whole result as maps, lists, strings, numbers and booleans. */
    public Object control(String name, Map<String, ?> arguments) {
        Map<String, Object> all = new LinkedHashMap<>(arguments);
        if (all.put("timeout", seconds(timeout(name))) != null) {
            throw new IllegalArgumentException("use within(Duration) to set the timeout of a control");
        }
        byte[] body = Json.write(all).getBytes(UTF_8);
        try {
            URI url = URI.create(controlUrl() + "/control/" + name);
            HttpURLConnection connection = (HttpURLConnection) url.toURL().openConnection(Proxy.NO_PROXY);
            int limitMs = (int) Math.min(timeout(name).plus(RESPONSE_GRACE).toMillis(), Integer.MAX_VALUE);
            connection.setConnectTimeout(Math.max(limitMs, 1));
            connection.setReadTimeout(Math.max(limitMs, 1));
            connection.setDoOutput(true);
            connection.setFixedLengthStreamingMode(body.length); // otherwise the JDK can send a request twice
            connection.setRequestProperty("Content-Type", "application/json");
            connection.setRequestProperty("Connection", "close");
            try (OutputStream request = connection.getOutputStream()) {
                request.write(body);
            }
            return result(connection);
        } catch (IOException error) {
            throw new KlammException("klamm did not respond to the control " + name + ": " + error, error);
        }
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

    /** Is called for each new fault rule. */
    protected void added(Fault fault) {
    }

    Duration timeout(String control) {
        return control.equals("reset") ? RESET_TIMEOUT : DEFAULT_TIMEOUT;
    }

    Map<String, Object> call(String name, Object... pairs) {
        return Json.object(control(name, Json.of(pairs)));
    }

    private List<Map<String, Object>> rows(String name, Object... pairs) {
        return Json.objects(control(name, Json.of(pairs)));
    }

    private static double seconds(Duration duration) {
        return duration.toMillis() / 1000.0;
    }
}
