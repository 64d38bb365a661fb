import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/** A field of a message or struct. */
final class SchemaField {
    final String jsonName;
    final String type;
    final boolean isArray;
    /** The type of an array's elements, else `type`. */
    final String element;
    final Versions versions;
    final Versions nullable;
    final Versions tagged;
    final int tag;
    /** As the schema writes it; null for none. */
    final String defaultValue;
    /** The fields of a struct or of structs in an array; null for other types. */
    final List<SchemaField> fields;

    private SchemaField(JsonNode schema, Map<String, JsonNode> structs) {
        String name = schema.get("name").asText();
        jsonName = name.substring(0, 1).toLowerCase(Locale.ROOT) + name.substring(1);
        type = schema.get("type").asText();
        isArray = type.startsWith("[]");
        element = isArray ? type.substring(2) : type;
        tagged = Versions.of(schema.get("taggedVersions"));
        versions = schema.has("versions") ? Versions.of(schema.get("versions")) : tagged;
        nullable = Versions.of(schema.get("nullableVersions"));
        tag = schema.has("tag") ? schema.get("tag").asInt() : -1;
        defaultValue = schema.hasNonNull("default") ? schema.get("default").asText() : null;
        boolean isStruct = Character.isUpperCase(element.charAt(0));
        boolean isInline = schema.has("fields") && !schema.get("fields").isEmpty();
        fields = !isStruct ? null : all(isInline ? schema.get("fields") : structs.get(element).get("fields"), structs);
    }

    /** `structs`: those that several fields of the message share, by name. */
    static List<SchemaField> all(JsonNode schemas, Map<String, JsonNode> structs) {
        List<SchemaField> fields = new ArrayList<>();
        if (schemas != null) for (JsonNode schema : schemas) fields.add(new SchemaField(schema, structs));
        return fields;
    }

    boolean isStruct() {
        return fields != null;
    }

    boolean isTagged(int version) {
        return tag >= 0 && tagged.contain(version);
    }

    /** Its value in a message or struct. */
    Object in(Object message) throws Exception {
        return MessageType.call(message.getClass().getMethod(jsonName), message);
    }
}
