import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.*;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.coordinator.common.runtime.*;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.server.common.ApiMessageAndVersion;
import org.apache.kafka.server.common.serialization.AbstractApiMessageSerde;
import org.apache.kafka.server.log.remote.metadata.storage.generated.MetadataRecordType;

/** Records in the frames that they have in logs, and messages that have a version in front. */
final class Framed {
    private static final Set<String> WITH_VERSION =
            Set.of("ConsumerProtocolSubscription", "ConsumerProtocolAssignment", "DefaultPrincipalData");

    private record Frame(String description, byte[] bytes) {}

    static void run(File file, Collection<MessageType> messages, long seed) throws Exception {
        try (Writer writer = Corpus.writer(file)) {
            for (MessageType type : messages) {
                if (!type.hasVersions()) continue;
                for (int v = type.versions.low(); v <= type.versions.high(); v++)
                    for (Values.Kind kind : List.of(Values.Kind.DEFAULT, Values.Kind.SMALL)) {
                        ObjectNode line = Vectors.line(type, (short) v, kind, 0, seed);
                        Frame frame = frame(type, type.fromJson(line.get("json"), (short) v), (short) v);
                        if (frame == null) continue;
                        ObjectNode framed = Corpus.JSON.createObjectNode().put("name", type.name);
                        framed.put("type", type.type).put("api_key", type.apiKey).put("version", v).set("json", line.get("json"));
                        framed.put("body_hex", line.get("hex").asText()).put("framing", frame.description);
                        Corpus.line(writer, framed.put("hex", Corpus.hex(frame.bytes)));
                    }
            }
        }
    }

    private static Frame frame(MessageType type, Message message, short version) {
        return switch (type.type) {
            case "metadata" -> new Frame("metadata: uvarint frame version, uvarint api key, uvarint version, body",
                    metadata(type, new ApiMessageAndVersion((ApiMessage) message, version)));
            case "coordinator-key" -> new Frame("coordinator-key: int16 record type, body at version 0",
                    MessageUtil.toCoordinatorTypePrefixedBytes((ApiMessage) message));
            case "coordinator-value" -> new Frame("coordinator-value: int16 version, body",
                    MessageUtil.toVersionPrefixedBytes(version, message));
            default -> !WITH_VERSION.contains(type.name) ? null : new Frame("version-prefixed: int16 version, body",
                    MessageUtil.toVersionPrefixedBytes(version, message));
        };
    }

    private static byte[] metadata(MessageType type, ApiMessageAndVersion record) {
        AbstractApiMessageSerde serde = type.isIn(".metadata") ? new MetadataRecordSerde() : new RemoteLogSerde();
        ObjectSerializationCache cache = new ObjectSerializationCache();
        ByteBuffer buffer = ByteBuffer.allocate(serde.recordSize(record, cache));
        serde.write(record, cache, new ByteBufferAccessor(buffer));
        return buffer.array();
    }

    private static final class RemoteLogSerde extends AbstractApiMessageSerde {
        @Override
        public ApiMessage apiMessageFor(short key) {
            return MetadataRecordType.fromId(key).newMetadataRecord();
        }
    }
}
