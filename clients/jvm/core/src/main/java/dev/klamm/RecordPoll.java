package dev.klamm;

import java.math.BigDecimal;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;

/** Waits for the records that a test's predicate accepts. The predicate runs in the test, so this polls the cluster. */
final class RecordPoll {
    private static final long POLL_NANOS = Duration.ofMillis(20).toNanos();

    private final Controls controls;
    private final Map<String, Object> reading;
    private final int wanted;
    private final Set<String> warnings = ConcurrentHashMap.newKeySet();
    private String missingTopic;

    RecordPoll(Controls controls, Map<String, Object> arguments) {
        this.controls = controls;
        wanted = (Integer) arguments.getOrDefault("count", 1);
        Map<String, Object> unwaiting = Json.with(arguments, "count", 0);
        reading = wanted == 0 ? Json.with(unwaiting, "checks_absence", true) : unwaiting;
    }

    List<Map<String, Object>> await(Predicate<Map<String, Object>> predicate) {
        long deadline = System.nanoTime() + TimeUnit.NANOSECONDS.convert(controls.timeout("records"));
        Map<List<Object>, Boolean> verdicts = new HashMap<>();
        while (true) {
            long began = System.nanoTime();
            List<Map<String, Object>> rows = read();
            List<Map<String, Object>> matching = rows.stream().filter(row -> verdicts.computeIfAbsent(
                    List.of(row.get("partition"), row.get("offset"), row.get("timestamp")), id -> predicate.test(row)))
                    .toList();
            if (wanted == 0 && !matching.isEmpty()) {
                withdrawAbsenceCheck();
            }
            if (matching.size() >= wanted) {
                return matching;
            }
            long now = System.nanoTime();
            if (now - deadline >= 0) {
                ControlException timeout = timedOut(matching.size(), rows);
                return controls.guarded(() -> { // the guard adds what the applications have printed
                    throw timeout;
                });
            }
            try {
                // Reading a large topic again and again must leave the application time to run.
                TimeUnit.NANOSECONDS.sleep(Math.min(Math.max(POLL_NANOS, now - began), deadline - now));
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
                throw new KlammException("the wait for records was interrupted", error);
            }
        }
    }

    private List<Map<String, Object>> read() {
        missingTopic = null;
        try {
            return Json.objects(controls.guarded(() -> controls.send("records", reading, this::warnOnce)));
        } catch (ControlException error) {
            if (error.status() != 404 || wanted == 0) {
                throw error;
            }
            missingTopic = error.getMessage(); // the application may still create the topic
            return List.of();
        }
    }

    private void withdrawAbsenceCheck() {
        controls.call("recheck", "topic", Json.string(reading, "topic"), "has_matched", true);
    }

    private void warnOnce(String text) {
        if (warnings.add(text)) {
            Controls.warn(text);
        }
    }

    private ControlException timedOut(long count, List<Map<String, Object>> rows) {
        String topic = Json.string(reading, "topic");
        String reason = "topic " + topic + " has " + count + " of " + wanted + " matching records, among " + rows.size()
                + " committed records";
        if (!rows.isEmpty()) {
            Map<String, Object> last = rows.get(rows.size() - 1);
            reason += String.format("; the last one has the key %.80s and the value %.200s", last.get("key"),
                    last.get("value"));
        }
        String seconds = BigDecimal.valueOf(controls.timeout("records").toMillis(), 3).stripTrailingZeros()
                .toPlainString();
        String message = "records timed out after " + seconds + " s: " + (missingTopic == null ? reason : missingTopic);
        Map<String, Object> noted = controls.call("note", "text", Json.wellFormed(message), "topic", topic);
        var timeout = new ControlException(message, 408, Json.of("topic", topic, "records", count));
        if (noted.get("ended") instanceof String ended) { // tests compare the message, so only the stack trace has this
            timeout.addSuppressed(new ApplicationException(ended));
        }
        return timeout;
    }
}
