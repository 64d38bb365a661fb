import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.common.protocol.ByteBufferAccessor;

/** Messages around the largest counts that a reader accepts. Their bytes are pairs of hex and times. */
final class Limits {
    private record Part(String hex, int times) {}

    private record Case(String message, int version, String name, Part... parts) {}

    private static Part part(String hex) {
        return part(hex, 1);
    }

    private static Part part(String hex, int times) {
        return new Part(hex.replace(" ", ""), times);
    }

    private static final String EMPTY_TOPIC = "000000000000000000000000000000000000";
    private static final List<Case> CASES = List.of(
            new Case("HeartbeatRequest", 4, "10000-tagged-fields",
                    part("0261 00000000 0261 00 904e"), part("0000", 10000)),
            new Case("HeartbeatRequest", 4, "10001-tagged-fields",
                    part("0261 00000000 0261 00 914e"), part("0000", 10001)),
            new Case("HeartbeatRequest", 4, "10001-tagged-fields-declared-2-there",
                    part("0261 00000000 0261 00 914e"), part("0000", 2)),
            new Case("HeartbeatRequest", 4, "tag-count-minus-1", part("0261 00000000 0261 00 ffffffff0f")),
            new Case("RequestHeader", 2, "10001-tagged-fields",
                    part("0012 0003 00000001 ffff 914e"), part("0000", 10001)),
            new Case("MetadataRequest", 4, "1000000-structs", part("000f4240"), part("0000", 1000000), part("00")),
            new Case("MetadataRequest", 4, "1000001-structs", part("000f4241"), part("0000", 1000001), part("00")),
            new Case("MetadataRequest", 12, "1000001-structs-compact",
                    part("c2843d"), part(EMPTY_TOPIC, 1000001), part("00 00 00")),
            new Case("DescribeGroupsRequest", 0, "1000000-strings", part("000f4240"), part("0000", 1000000)),
            new Case("DescribeGroupsRequest", 0, "1000001-strings", part("000f4241"), part("0000", 1000001)));

    static void run(File file, Map<String, MessageType> messages) throws Exception {
        try (Writer writer = Corpus.writer(file)) {
            for (Case tried : CASES) {
                ByteArrayOutputStream bytes = new ByteArrayOutputStream();
                for (Part part : tried.parts)
                    for (int i = 0; i < part.times; i++) bytes.writeBytes(Corpus.bytes(part.hex));
                ObjectNode line = Corpus.JSON.createObjectNode().put("name", tried.message);
                line.put("version", tried.version).put("case", tried.name);
                ByteBuffer buffer = ByteBuffer.wrap(bytes.toByteArray());
                try {
                    messages.get(tried.message).create().read(new ByteBufferAccessor(buffer), (short) tried.version);
                    line.put("accepted", true).put("bytes_left", buffer.remaining());
                } catch (RuntimeException error) {
                    line.put("accepted", false).put("error", Corpus.text(error));
                }
                ArrayNode parts = line.putArray("bytes");
                for (Part part : tried.parts) parts.addArray().add(part.hex).add(part.times);
                Corpus.line(writer, line);
            }
        }
    }
}
