import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.*;
import java.util.*;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.types.RawTaggedField;

/** Tagged fields that no schema has. Kafka's JSON form drops them, so they have a list of their own. */
final class UnknownTags {
    /** A struct of a message, where it is, and the first tag that its schema leaves free. */
    private record Place(List<Object> path, Message struct, int freeTag) {}

    private static List<Place> places(MessageType type, Message message, short version) throws Exception {
        List<Place> places = new ArrayList<>();
        collect(type.fields, message, version, List.of(), places);
        return places;
    }

    private static void collect(
            List<SchemaField> fields, Object struct, short version, List<Object> path, List<Place> places)
            throws Exception {
        int lastTag = fields.stream().mapToInt(field -> field.tag).max().orElse(-1);
        places.add(new Place(path, (Message) struct, lastTag + 1));
        for (SchemaField field : fields) {
            Object value = field.isStruct() && field.versions.contain(version) ? field.in(struct) : null;
            if (value == null) continue;
            int index = 0;
            for (Object element : field.isArray ? (Collection<?>) value : List.of(value)) {
                List<Object> inner = new ArrayList<>(path);
                inner.add(field.jsonName);
                if (field.isArray) inner.add(index++);
                collect(field.fields, element, version, inner, places);
            }
        }
    }

    /** Add some to the message and to a few of its structs. */
    static void addRandom(MessageType type, Message message, short version, Random random) throws Exception {
        List<Place> places = places(type, message, version);
        Set<Integer> chosen = new TreeSet<>(List.of(0));
        for (int i = 0; i < 3; i++) chosen.add(random.nextInt(places.size()));
        for (int i : chosen) {
            Place place = places.get(i);
            int count = 1 + random.nextInt(3);
            int[] tags = {place.freeTag, place.freeTag + random.nextInt(30), 127, 128, 16383 + random.nextInt(3),
                200000 + random.nextInt(1000), Integer.MAX_VALUE - 1};
            SortedSet<Integer> added = new TreeSet<>();
            while (added.size() < count) added.add(tags[random.nextInt(tags.length)]);
            for (int tag : added) {
                byte[] bytes = new byte[random.nextInt(6) == 0 ? 126 + random.nextInt(6) : random.nextInt(9)];
                random.nextBytes(bytes);
                place.struct.unknownTaggedFields().add(new RawTaggedField(tag, bytes));
            }
        }
    }

    /** Those of a message: path, tag and bytes. */
    static ArrayNode of(MessageType type, Message message, short version) throws Exception {
        ArrayNode tags = Corpus.JSON.createArrayNode();
        for (Place place : places(type, message, version))
            for (RawTaggedField field : place.struct.unknownTaggedFields()) {
                ObjectNode row = tags.addObject();
                row.set("path", Corpus.JSON.valueToTree(place.path));
                row.put("tag", field.tag()).put("hex", Corpus.hex(field.data()));
            }
        return tags;
    }

    /** Add those that `of` gave to a message that was made from JSON. */
    static void add(MessageType type, Message message, short version, ArrayNode tags) throws Exception {
        List<Place> places = places(type, message, version);
        for (JsonNode row : tags) {
            Object path = Corpus.JSON.treeToValue(row.get("path"), List.class);
            Place place = places.stream().filter(known -> known.path.equals(path)).findFirst().orElseThrow();
            byte[] bytes = Corpus.bytes(row.get("hex").asText());
            place.struct.unknownTaggedFields().add(new RawTaggedField(row.get("tag").asInt(), bytes));
        }
    }
}
