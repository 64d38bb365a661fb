package dev.klamm;

import java.time.Instant;
import java.util.List;
import java.util.Map;

/** What a cluster knows about a failed test. The text also has the warnings and fault rules. */
public record Report(List<String> causes, List<Observation> observations, List<Line> timeline, List<Topic> topics,
        List<Group> groups, List<ClientError> errors, String text) {
    /**
     * A mistake that the clients' requests show. Its kind is "producer-per-message", "commit-too-low",
     * "resume-too-high" or "key-in-two-partitions".
     */
    public record Observation(String kind, String text) {
    }

    /** A line of the timeline. Its kind is "control", "fault", "group" or "note". */
    public record Line(Instant time, String kind, String text) {
    }

    /** A topic and its committed records. It is automatic if it was created because a client has used it. */
    public record Topic(String topic, int partitions, long records, boolean isAutomatic) {
    }

    /** A group's state, such as "Stable", with its number of members and its positions. */
    public record Group(String group, String state, int members, GroupOffsets offsets) {
    }

    /** An error that a client has got. Its API is Kafka's, "connection" for a failed connection or login, or "HTTP". */
    public record ClientError(Instant time, String api, String text) {
    }

    static Report of(Map<String, Object> result) {
        List<Observation> observations = Json.objects(result.get("observations")).stream().map(row -> new Observation(
                Json.string(row, "kind"), Json.string(row, "text"))).toList();
        List<Line> timeline = Json.objects(result.get("timeline")).stream().map(row -> new Line(
                Json.time(row, "time"), Json.string(row, "kind"), Json.string(row, "text"))).toList();
        List<Topic> topics = Json.objects(result.get("topics")).stream().map(row -> new Topic(
                Json.string(row, "topic"), (int) Json.number(row, "partitions"), Json.number(row, "records"),
                (Boolean) row.get("is_automatic"))).toList();
        List<Group> groups = Json.objects(result.get("groups")).stream().map(row -> new Group(
                Json.string(row, "group"), Json.string(row, "state"), (int) Json.number(row, "members"),
                GroupOffsets.of(row))).toList();
        List<ClientError> errors = Json.objects(result.get("errors")).stream().map(row -> new ClientError(
                Json.time(row, "time"), Json.string(row, "api"), Json.string(row, "text"))).toList();
        return new Report(Json.strings(result, "causes"), observations, timeline, topics, groups, errors,
                Json.string(result, "text"));
    }
}
