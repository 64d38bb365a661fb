import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.security.MessageDigest;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.utils.*;
import org.apache.kafka.common.utils.internals.*; // BufferSupplier, since 4.4

/** What Kafka's reader makes of a buffer of record batches. */
final class BatchReader {
    private static final int SHOWN_PAYLOAD_BYTES = 20000;

    static ObjectNode line(String name, int magic, String compression) {
        ObjectNode line = Corpus.JSON.createObjectNode();
        line.put("name", "batch").put("case", name).put("magic", magic).put("compression", compression);
        return line;
    }

    static ObjectNode valid(String name, byte magic, String compression, byte[] bytes) throws Exception {
        ArrayNode records = Corpus.JSON.createArrayNode();
        ArrayNode batches = Corpus.JSON.createArrayNode();
        for (MutableRecordBatch batch : MemoryRecords.readableRecords(ByteBuffer.wrap(bytes)).batches()) {
            batch.ensureValid();
            ObjectNode row = batches.addObject();
            header(row, batch);
            if (batch instanceof DefaultRecordBatch current) body(row, current);
            ArrayNode offsets = row.putArray("record_offsets");
            for (Record record : batch) {
                offsets.add(record.offset());
                record(records.addObject(), record, batch.isControlBatch());
            }
        }
        ObjectNode line = line(name, magic, compression);
        line.set("batches", batches);
        line.set("records", records);
        return line.put("valid", true).put("hex", Corpus.hex(bytes));
    }

    private static void header(ObjectNode row, MutableRecordBatch batch) {
        row.put("base_offset", batch.baseOffset()).put("last_offset", batch.lastOffset());
        row.put("next_offset", batch.nextOffset()).put("size", batch.sizeInBytes());
        row.put("magic", (int) batch.magic()).put("crc", batch.checksum());
        row.put("compression", batch.compressionType().name).put("timestamp_type", batch.timestampType().name);
        row.put("max_timestamp", batch.maxTimestamp()).put("partition_leader_epoch", batch.partitionLeaderEpoch());
        row.put("producer_id", batch.producerId()).put("producer_epoch", batch.producerEpoch());
        row.put("base_sequence", batch.baseSequence()).put("last_sequence", batch.lastSequence());
        row.put("transactional", batch.isTransactional()).put("control", batch.isControlBatch());
        Long horizon = batch.deleteHorizonMs().isPresent() ? batch.deleteHorizonMs().getAsLong() : null;
        row.put("delete_horizon_ms", horizon).put("count", batch.countOrNull());
    }

    /** What only version 2 has, and the records part after decompression. */
    private static void body(ObjectNode row, DefaultRecordBatch batch) throws Exception {
        ByteBuffer raw = ByteBuffer.allocate(batch.sizeInBytes());
        batch.writeTo(raw);
        row.put("base_timestamp", batch.baseTimestamp());
        row.put("attributes", raw.getShort(21)).put("last_offset_delta", raw.getInt(23));
        if (!batch.isCompressed()) return;
        try (InputStream in = batch.recordInputStream(BufferSupplier.NO_CACHING)) {
            byte[] payload = in.readAllBytes();
            row.put("payload_size", payload.length);
            row.put("payload_sha256", Corpus.hex(MessageDigest.getInstance("SHA-256").digest(payload)));
            row.put("payload_hex", payload.length > SHOWN_PAYLOAD_BYTES ? null : Corpus.hex(payload));
        }
    }

    private static void record(ObjectNode row, Record record, boolean isControl) {
        row.put("offset", record.offset()).put("timestamp", record.timestamp());
        row.put("key", record.key() == null ? null : MessageType.bytes(record.key()));
        row.put("value", record.value() == null ? null : MessageType.bytes(record.value()));
        row.put("sequence", record.sequence());
        ArrayNode headers = row.putArray("headers");
        for (Header header : record.headers()) headers.addArray().add(header.key()).add(header.value());
        if (isControl) {
            short type = ControlRecordType.parseTypeId(record.key());
            row.put("control_type", type).put("control_name", ControlRecordType.fromTypeId(type).name());
        }
    }

    /** A damaged buffer: how far Kafka reads, and the class of the exception that it raises there. */
    static ObjectNode damaged(String name, byte magic, byte[] bytes) {
        ObjectNode line = line(name, magic, "none").put("valid", false);
        int batches = 0;
        int records = 0;
        String stage = "batches";
        try {
            var all = MemoryRecords.readableRecords(ByteBuffer.wrap(bytes)).batches().iterator();
            while (all.hasNext()) {
                MutableRecordBatch batch = all.next();
                batches++;
                stage = "ensure-valid";
                batch.ensureValid();
                stage = "records";
                for (Record record : batch) {
                    record.ensureValid();
                    records++;
                }
                stage = "batches";
            }
            line.putNull("error").putNull("stage");
        } catch (Throwable error) {
            line.put("error", error.getClass().getSimpleName()).put("stage", stage);
        }
        return line.put("batches_seen", batches).put("records_seen", records).put("hex", Corpus.hex(bytes));
    }
}
