import java.io.Writer;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Locale;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.utils.*;
import org.apache.kafka.common.utils.internals.*; // ByteBufferOutputStream, since 4.4

/** Control batches: ends of transactions, and those of the metadata log and its snapshots; and empty batches. */
final class ControlBatches {
    private static final long START = RecordShapes.START;
    private static final short V0 = 0;

    private final Writer writer;

    ControlBatches(Writer writer) {
        this.writer = writer;
    }

    private void emit(String name, ByteBuffer bytes) throws Exception {
        Corpus.line(writer, BatchReader.valid(name, (byte) 2, "none", MessageType.bytes(bytes)));
    }

    void all() throws Exception {
        for (ControlRecordType type : List.of(ControlRecordType.ABORT, ControlRecordType.COMMIT))
            for (int epoch : new int[] {0, 17, Integer.MAX_VALUE}) {
                EndTransactionMarker marker = new EndTransactionMarker(type, epoch);
                MemoryRecords records = MemoryRecords.withEndTransactionMarker(
                        100 + epoch % 50, START, 6, 4242L, (short) 9, marker);
                emit("control/end-txn-" + type.name().toLowerCase(Locale.ROOT), records.buffer());
            }
        ofMetadata();
        for (boolean isTransactional : new boolean[] {false, true})
            for (boolean isControl : new boolean[] {false, true}) {
                ByteBuffer header = ByteBuffer.allocate(DefaultRecordBatch.RECORD_BATCH_OVERHEAD);
                DefaultRecordBatch.writeEmptyHeader(header, (byte) 2, 42L, (short) 2, 15, 300, 320, 8,
                        TimestampType.CREATE_TIME, START, isTransactional, isControl);
                emit("empty/txn-" + isTransactional + "/control-" + isControl, header.flip());
            }
    }

    private void ofMetadata() throws Exception {
        ByteBuffer space = ByteBuffer.allocate(1024);
        LeaderChangeMessage leader = new LeaderChangeMessage().setVersion(V0).setLeaderId(1)
                .setVoters(List.of(voter(1), voter(2))).setGrantingVoters(List.of(voter(1)));
        emit("control/leader-change-v0",
                MemoryRecords.withLeaderChangeMessage(0, START, 1, space.duplicate(), leader).buffer());
        SnapshotHeaderRecord header = new SnapshotHeaderRecord().setVersion(V0).setLastContainedLogTimestamp(START - 1);
        emit("control/snapshot-header",
                MemoryRecords.withSnapshotHeaderRecord(0, START, 1, space.duplicate(), header).buffer());
        SnapshotFooterRecord footer = new SnapshotFooterRecord().setVersion(V0);
        emit("control/snapshot-footer",
                MemoryRecords.withSnapshotFooterRecord(9, START, 1, space.duplicate(), footer).buffer());
        for (short level = 0; level <= 1; level++) {
            KRaftVersionRecord version = new KRaftVersionRecord().setVersion(V0).setKRaftVersion(level);
            emit("control/kraft-version-" + level,
                    MemoryRecords.withKRaftVersionRecord(1, START, 1, space.duplicate(), version).buffer());
        }
        VotersRecord voters = voters();
        emit("control/voters", MemoryRecords.withVotersRecord(2, START, 1, space.duplicate(), voters).buffer());
        // The first batch of a snapshot has several control records.
        MemoryRecordsBuilder first = new MemoryRecordsBuilder(
                new ByteBufferOutputStream(512), (byte) 2, Compression.NONE, TimestampType.CREATE_TIME, 0, START, -1L,
                (short) -1, -1, false, true, 1, Integer.MAX_VALUE);
        first.appendSnapshotHeaderMessage(START, header.duplicate().setLastContainedLogTimestamp(START));
        first.appendKRaftVersionMessage(START, new KRaftVersionRecord().setVersion(V0).setKRaftVersion((short) 1));
        first.appendVotersMessage(START, voters);
        emit("control/snapshot-bootstrap", first.build().buffer());
    }

    private static LeaderChangeMessage.Voter voter(int id) {
        return new LeaderChangeMessage.Voter().setVoterId(id);
    }

    private static VotersRecord voters() {
        VotersRecord.EndpointCollection endpoints = new VotersRecord.EndpointCollection();
        endpoints.add(new VotersRecord.Endpoint().setName("CONTROLLER").setHost("controller-1.example").setPort(9093));
        VotersRecord.KRaftVersionFeature feature = new VotersRecord.KRaftVersionFeature()
                .setMinSupportedVersion(V0).setMaxSupportedVersion((short) 1);
        return new VotersRecord().setVersion(V0).setVoters(List.of(new VotersRecord.Voter().setVoterId(1)
                .setVoterDirectoryId(new Uuid(1, 2)).setEndpoints(endpoints).setKRaftVersionFeature(feature)));
    }
}
