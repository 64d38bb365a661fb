import java.util.List;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.utils.*;
import org.apache.kafka.common.utils.internals.*; // ByteBufferOutputStream, since 4.4

/** A record batch to be written by Kafka's own builder. By default that of a producer without idempotence. */
final class BatchBuilder {
    private final byte magic;
    private final Compression compression;
    private final long base;
    private TimestampType timestampType = TimestampType.CREATE_TIME;
    private long appendTime = RecordBatch.NO_TIMESTAMP;
    private long producerId = RecordBatch.NO_PRODUCER_ID;
    private short producerEpoch = RecordBatch.NO_PRODUCER_EPOCH;
    private int sequence = RecordBatch.NO_SEQUENCE;
    private boolean isTransactional;
    private int leaderEpoch = RecordBatch.NO_PARTITION_LEADER_EPOCH;
    private long deleteHorizon = RecordBatch.NO_TIMESTAMP;

    BatchBuilder(byte magic, Compression compression, long base) {
        this.magic = magic;
        this.compression = compression;
        this.base = base;
    }

    BatchBuilder appendedAt(long time) {
        timestampType = TimestampType.LOG_APPEND_TIME;
        appendTime = time;
        return this;
    }

    BatchBuilder producer(long id, int epoch, int firstSequence) {
        producerId = id;
        producerEpoch = (short) epoch;
        sequence = firstSequence;
        return this;
    }

    BatchBuilder transactional() {
        isTransactional = true;
        return this;
    }

    BatchBuilder leaderEpoch(int epoch) {
        leaderEpoch = epoch;
        return this;
    }

    BatchBuilder deleteHorizon(long time) {
        deleteHorizon = time;
        return this;
    }

    byte[] bytes(List<RecordShapes.Entry> records) {
        MemoryRecordsBuilder builder = new MemoryRecordsBuilder(
                new ByteBufferOutputStream(1024), magic, compression, timestampType, base, appendTime, producerId,
                producerEpoch, sequence, isTransactional, false, leaderEpoch, Integer.MAX_VALUE, deleteHorizon);
        for (RecordShapes.Entry x : records) {
            if (magic < 2) builder.appendWithOffset(x.offset(), x.timestamp(), x.key(), x.value());
            else builder.appendWithOffset(x.offset(), x.timestamp(), x.key(), x.value(), x.headers());
        }
        return MessageType.bytes(builder.build().buffer());
    }
}
