import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Message;

/** Unusual and broken bytes of messages, with what Kafka's reader makes of them. */
final class Odd {
    private record Case(String message, int version, String name, String hex) {}

    private static final String FETCH = "00000001 00000001 00000001 00 00000000 ffffffff 01 01 01 ";
    private static final List<Case> CASES = List.of(
            new Case("RequestHeader", 2, "tags-out-of-order", "0012 0003 00000001 ffff 02 0501aa 0301bb"),
            new Case("RequestHeader", 2, "unknown-tag-twice", "0012 0003 00000001 ffff 02 0501aa 0501bb"),
            new Case("RequestHeader", 2, "client-id-null", "0012 0003 00000001 ffff 00"),
            new Case("RequestHeader", 1, "client-id-cut-off", "0012 0003 00000001"),
            new Case("FetchRequest", 17, "known-tag-size-too-large", FETCH + "01 00 05 03 6161 ff ff"),
            new Case("FetchRequest", 17, "known-tag-size-too-small", FETCH + "01 00 01 03 6161"),
            new Case("FetchRequest", 17, "known-tag-twice", FETCH + "02 00 03 03 6161 00 03 03 6262"),
            new Case("FetchRequest", 17, "known-tag-with-default-value", FETCH + "01 00 01 00"),
            new Case("FetchRequest", 14, "tag-of-a-later-version",
                    FETCH.replaceFirst("^", "ffffffff ") + "01 01 0d 00000003 0000000000000001 00"),
            new Case("FetchRequest", 17, "array-longer-than-input",
                    "00000001 00000001 00000001 00 00000000 ffffffff ffff03 01 01 00"),
            new Case("FetchRequest", 17, "array-null-but-not-nullable",
                    "00000001 00000001 00000001 00 00000000 ffffffff 00 01 01 00"),
            new Case("FetchRequest", 11, "array-length-minus-5",
                    "ffffffff 00000001 00000001 00000001 00 00000000 ffffffff fffffffb 00000000 0000"),
            new Case("MetadataRequest", 4, "array-length-minus-5-nullable", "fffffffb 00"),
            new Case("MetadataRequest", 4, "bool-2", "ffffffff 02"),
            new Case("HeartbeatRequest", 0, "string-null-but-not-nullable", "ffff 00000000 0000"),
            new Case("HeartbeatRequest", 0, "string-longer-than-input", "7fff 00000000 0000"),
            new Case("HeartbeatRequest", 0, "string-not-utf-8", "0002 c328 00000000 0000"),
            new Case("HeartbeatRequest", 3, "nullable-string-length-minus-2", "0001 61 00000000 0001 61 fffe"),
            new Case("HeartbeatRequest", 4, "tag-count-above-int-range", "0261 00000000 0261 00 ffffffff0f"),
            new Case("HeartbeatRequest", 4, "varint-six-bytes", "0261 00000000 0261 00 ffffffffff01"),
            new Case("HeartbeatRequest", 4, "varint-not-minimal", "8200 61 00000000 0261 00 00"),
            new Case("HeartbeatRequest", 4, "compact-string-of-32768-bytes",
                    "818002 " + "61".repeat(32768) + " 00000000 0261 00 00"),
            new Case("HeartbeatRequest", 4, "bytes-left-over", "0261 00000000 0261 00 00 99"),
            new Case("HeartbeatRequest", 4, "no-tag-section", "0261 00000000 0261 00"),
            new Case("HeartbeatRequest", 4, "unknown-tag-size-beyond-input", "0261 00000000 0261 00 01 05 40 aa"),
            new Case("DescribeTopicPartitionsRequest", 0, "struct-marker-0", "01 00000001 00 0261 00000000 00 00"),
            new Case("DescribeTopicPartitionsRequest", 0, "struct-marker-1", "01 00000001 01 0261 00000000 00 00"),
            new Case("DescribeTopicPartitionsRequest", 0, "struct-marker-minus-1", "01 00000001 ff 00"),
            new Case("DescribeTopicPartitionsRequest", 0, "struct-marker-minus-2", "01 00000001 fe 00"),
            new Case("ConsumerGroupMemberMetadataValue", 0, "tagged-struct-null",
                    "01 01 01 01 01 01 ffffffff 01 01 00 01 00"),
            new Case("ConsumerGroupMemberMetadataValue", 0, "tagged-struct-absent", "01 01 01 01 01 01 ffffffff 01 00"),
            new Case("SaslAuthenticateRequest", 0, "bytes-null-but-not-nullable", "ffffffff"),
            new Case("SaslAuthenticateRequest", 0, "bytes-longer-than-input", "00000010 aa"),
            new Case("ProduceRequest", 9, "records-null", "00 0001 00000001 02 0261 02 00000000 00 00 00 00"),
            new Case("ProduceRequest", 9, "records-empty", "00 0001 00000001 02 0261 02 00000000 01 00 00 00"));

    static void run(File file, Map<String, MessageType> messages) throws Exception {
        try (Writer writer = Corpus.writer(file)) {
            for (Case tried : CASES) {
                ObjectNode line = Corpus.JSON.createObjectNode().put("name", tried.message);
                line.put("version", tried.version).put("case", tried.name);
                byte[] bytes = Corpus.bytes(tried.hex);
                try {
                    read(line, messages.get(tried.message), ByteBuffer.wrap(bytes), (short) tried.version);
                } catch (RuntimeException error) {
                    line.put("accepted", false).put("error", Corpus.text(error));
                }
                Corpus.line(writer, line.put("hex", Corpus.hex(bytes)));
            }
        }
    }

    private static void read(ObjectNode line, MessageType type, ByteBuffer bytes, short version) throws Exception {
        Message message = type.create();
        message.read(new ByteBufferAccessor(bytes), version);
        line.put("accepted", true).put("bytes_left", bytes.remaining()).set("json", type.toJson(message, version));
        ArrayNode tags = UnknownTags.of(type, message, version);
        if (!tags.isEmpty()) line.set("unknown_tags", tags);
        try {
            line.put("written_again_hex", Corpus.hex(MessageType.toBytes(message, version)));
        } catch (RuntimeException error) {
            line.put("write_error", Corpus.text(error));
        }
    }
}
