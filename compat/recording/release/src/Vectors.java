import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.util.*;
import org.apache.kafka.common.protocol.Message;

/** Instances of every message in every version: JSON and bytes. */
final class Vectors {
    static void run(File folder, Collection<MessageType> messages, long seed, int repeats) throws Exception {
        folder.mkdirs();
        for (MessageType type : messages) {
            if (!type.hasVersions()) continue;
            try (Writer writer = Corpus.writer(new File(folder, type.name + ".jsonl"))) {
                for (int version = type.versions.low(); version <= type.versions.high(); version++)
                    for (Values.Kind kind : Values.Kind.values())
                        for (int repeat = 0; repeat < (kind.isRandom() ? repeats : 1); repeat++)
                            Corpus.line(writer, line(type, (short) version, kind, repeat, seed));
            }
        }
    }

    /** One instance. Its values depend on the arguments alone, so that a new message changes no other. */
    static ObjectNode line(MessageType type, short version, Values.Kind kind, int repeat, long seed) throws Exception {
        int name = (type.name + "|" + version + "|" + kind + "|" + repeat).hashCode();
        Random random = new Random(seed * 1000003L + name * 7919L);
        Message message = type.create();
        if (kind != Values.Kind.DEFAULT) {
            JsonNode values = new Values(random, kind, version).struct(type.fields, 0);
            // Kafka's converters expect what a parser makes of the text.
            message = type.fromJson(Corpus.JSON.readTree(Corpus.JSON.writeValueAsBytes(values)), version);
        }
        boolean isFlexible = type.flexible.contain(version);
        if (kind == Values.Kind.TAGS && isFlexible) UnknownTags.addRandom(type, message, version, random);
        JsonNode json = type.toJson(message, version);
        ArrayNode tags = UnknownTags.of(type, message, version);
        byte[] bytes = MessageType.toBytes(message, version);
        check(type, version, message, json, tags, bytes);

        ObjectNode line = Corpus.JSON.createObjectNode().put("name", type.name).put("api_key", type.apiKey);
        line.put("type", type.type).put("version", (int) version).put("flexible", isFlexible);
        if (type.isLatestUnstable && version == type.versions.high()) line.put("unstable", true);
        line.put("kind", kind.name().toLowerCase(Locale.ROOT).replace('_', '-')).set("json", json);
        if (!tags.isEmpty()) line.set("unknown_tags", tags);
        return line.put("hex", Corpus.hex(bytes));
    }

    /** The bytes and the JSON with its tags are the same message. */
    private static void check(
            MessageType type, short version, Message message, JsonNode json, ArrayNode tags, byte[] bytes)
            throws Exception {
        Message read = type.fromBytes(bytes, version);
        Message parsed = type.fromJson(Corpus.JSON.readTree(Corpus.JSON.writeValueAsString(json)), version);
        UnknownTags.add(type, parsed, version, tags);
        if (!read.equals(message) || !Arrays.equals(MessageType.toBytes(parsed, version), bytes))
            throw new IllegalStateException(type.name + " " + version + " does not survive a round trip: " + json);
    }
}
