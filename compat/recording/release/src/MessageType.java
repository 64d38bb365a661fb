import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.ByteBuffer;
import java.util.*;
import java.util.jar.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.MemoryRecords;

/** A message: its schema from the jars on the class path, and the classes that Kafka generates from it. */
final class MessageType {
    private static final ObjectMapper SCHEMAS = new ObjectMapper().configure(JsonParser.Feature.ALLOW_COMMENTS, true);
    private static final List<String> FOLDERS = List.of("common/message/", "common/metadata/", "message/");
    private static final List<String> PACKAGES = List.of(
            "org.apache.kafka.common.message",
            "org.apache.kafka.common.metadata",
            "org.apache.kafka.raft.generated",
            "org.apache.kafka.coordinator.group.generated",
            "org.apache.kafka.coordinator.transaction.generated",
            "org.apache.kafka.coordinator.share.generated",
            "org.apache.kafka.server.log.remote.metadata.storage.generated");

    final JsonNode schema;
    final String name;
    final String type;
    final String jar;
    final Integer apiKey;
    final Versions versions;
    final Versions flexible;
    final List<SchemaField> fields;
    boolean isLatestUnstable;
    /** Null if Kafka generates no class, or none that converts it to JSON. */
    private Class<?> generated;
    private Method fromJson;
    private Method toJson;

    private MessageType(JsonNode schema, File jar) throws Exception {
        this.schema = schema;
        this.jar = jar.getName().replaceAll("-[0-9][^-]*\\.jar$", "");
        name = schema.get("name").asText();
        type = schema.get("type").asText();
        apiKey = schema.has("apiKey") ? schema.get("apiKey").asInt() : null;
        versions = Versions.of(schema.get("validVersions"));
        flexible = Versions.of(schema.get("flexibleVersions"));
        isLatestUnstable = schema.path("latestVersionUnstable").asBoolean();
        Map<String, JsonNode> structs = new HashMap<>();
        for (JsonNode struct : schema.path("commonStructs")) structs.put(struct.get("name").asText(), struct);
        fields = SchemaField.all(schema.get("fields"), structs);
        findClasses();
    }

    private void findClasses() throws Exception {
        for (String place : PACKAGES)
            for (String suffix : List.of("Data", "")) {
                String className = place + "." + name + suffix;
                try {
                    Class<?> found = Class.forName(className);
                    Class<?> converter = Class.forName(className + "JsonConverter");
                    fromJson = converter.getMethod("read", JsonNode.class, short.class);
                    toJson = converter.getMethod("write", found, short.class, boolean.class);
                    generated = found;
                    return;
                } catch (ClassNotFoundException notHere) {
                    // It is in another package.
                }
            }
    }

    /** All messages by name. */
    static SortedMap<String, MessageType> all() throws Exception {
        SortedMap<String, MessageType> all = new TreeMap<>();
        for (String path : System.getProperty("java.class.path").split(File.pathSeparator)) {
            File file = new File(path);
            if (!path.endsWith(".jar") || !file.getName().startsWith("kafka")) continue;
            try (JarFile jar = new JarFile(file)) {
                for (JarEntry entry : Collections.list(jar.entries())) {
                    String name = entry.getName();
                    if (!name.endsWith(".json") || FOLDERS.stream().noneMatch(name::startsWith)) continue;
                    try (InputStream in = jar.getInputStream(entry)) {
                        MessageType message = new MessageType(SCHEMAS.readTree(in), file);
                        all.put(message.name, message);
                    }
                }
            }
        }
        // Only the schema of the request says that the latest version of an API is unstable.
        for (MessageType response : all.values()) {
            MessageType request = all.get(response.name.replaceAll("Response$", "Request"));
            if (request != null && request.versions.high() == response.versions.high())
                response.isLatestUnstable = request.isLatestUnstable;
        }
        return all;
    }

    boolean hasVersions() {
        return generated != null && !versions.isEmpty();
    }

    Message create() throws Exception {
        return (Message) generated.getDeclaredConstructor().newInstance();
    }

    boolean isIn(String packageSuffix) {
        return generated.getPackageName().endsWith(packageSuffix);
    }

    Message fromJson(JsonNode json, short version) throws Exception {
        return (Message) call(fromJson, null, json, version);
    }

    JsonNode toJson(Message message, short version) throws Exception {
        ObjectNode json = (ObjectNode) call(toJson, null, message, version, true);
        addRecords(fields, json, message, version);
        return json;
    }

    /** Kafka's converters leave the bytes of records out. */
    private static void addRecords(List<SchemaField> fields, ObjectNode json, Object struct, short version)
            throws Exception {
        for (SchemaField field : fields) {
            if (!field.versions.contain(version)) continue;
            JsonNode there = json.get(field.jsonName);
            if (field.type.equals("records")) {
                MemoryRecords records = (MemoryRecords) field.in(struct);
                json.remove(field.jsonName + "SizeInBytes");
                json.put(field.jsonName, records == null ? null : bytes(records.buffer()));
            } else if (field.isStruct() && there != null && !there.isNull()) {
                Object value = field.in(struct);
                int index = 0;
                for (Object element : field.isArray ? (Collection<?>) value : List.of(value)) {
                    ObjectNode inner = (ObjectNode) (field.isArray ? there.get(index++) : there);
                    addRecords(field.fields, inner, element, version);
                }
            }
        }
    }

    Message fromBytes(byte[] bytes, short version) throws Exception {
        Message message = create();
        ByteBuffer buffer = ByteBuffer.wrap(bytes);
        message.read(new ByteBufferAccessor(buffer), version);
        if (buffer.hasRemaining()) throw new IllegalStateException(buffer.remaining() + " bytes are left");
        return message;
    }

    static byte[] toBytes(Message message, short version) {
        return bytes(MessageUtil.toByteBufferAccessor(message, version).buffer().rewind());
    }

    static byte[] bytes(ByteBuffer buffer) {
        byte[] bytes = new byte[buffer.remaining()];
        buffer.duplicate().get(bytes);
        return bytes;
    }

    /** Call a method, with its own exceptions. */
    static Object call(Method method, Object object, Object... arguments) throws Exception {
        try {
            return method.invoke(object, arguments);
        } catch (InvocationTargetException error) {
            throw error.getCause() instanceof Exception cause ? cause : error;
        }
    }
}
