import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.SortedMap;

/** Writes what the classes of one release of Kafka say and do: tables as JSON, bytes as lines of JSON. */
public final class Corpus {
    static final ObjectMapper JSON = new ObjectMapper();

    /** Arguments: a folder, the seed of the random values, and the number of messages for each kind of them. */
    public static void main(String[] arguments) throws Exception {
        File place = new File(arguments[0]);
        long seed = Long.parseLong(arguments[1]);
        int repeats = Integer.parseInt(arguments[2]);
        SortedMap<String, MessageType> messages = MessageType.all();
        table(place, "schemas.json", Tables.schemas(messages.values()));
        table(place, "apikeys.json", Tables.apikeys());
        table(place, "errors.json", Tables.errors());
        table(place, "features.json", Features.table());
        table(place, "configs.json", Settings.table());
        Vectors.run(new File(place, "vectors"), messages.values(), seed, repeats);
        Framed.run(new File(place, "framed.jsonl"), messages.values(), seed);
        Batches.run(new File(place, "batches.jsonl"), seed);
        Odd.run(new File(place, "odd.jsonl"), messages);
        Limits.run(new File(place, "limits.jsonl"), messages);
    }

    private static void table(File place, String name, JsonNode table) throws IOException {
        try (Writer writer = writer(new File(place, name))) {
            writer.write(table.toPrettyString() + "\n");
        }
    }

    static Writer writer(File file) throws IOException {
        return new BufferedWriter(new OutputStreamWriter(new FileOutputStream(file), StandardCharsets.UTF_8));
    }

    static void line(Writer writer, ObjectNode line) throws IOException {
        writer.write(JSON.writeValueAsString(line) + "\n");
    }

    static String hex(byte[] bytes) {
        return HexFormat.of().formatHex(bytes);
    }

    static byte[] bytes(String hex) {
        return HexFormat.of().parseHex(hex.replace(" ", ""));
    }

    /** The class of an exception with its message. */
    static String text(Exception error) {
        return error.getClass().getSimpleName() + (error.getMessage() == null ? "" : ": " + error.getMessage());
    }
}
