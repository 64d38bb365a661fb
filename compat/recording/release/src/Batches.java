import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.*;
import java.nio.ByteBuffer;
import java.util.*;
import java.util.function.Consumer;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.utils.*;
import org.apache.kafka.common.utils.internals.*; // ByteBufferOutputStream and Crc32C, since 4.4

/** Record batches of every version and compression type, whole and damaged. */
final class Batches {
    private static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");
    private static final List<String> SHAPES = List.of("one", "empty-key-value", "nulls", "mixed", "gaps", "headers",
            "no-timestamp", "wide-varints", "many", "large");
    private static final long START = RecordShapes.START;
    private static final long DAY_LATER = START + 86400000L;

    private final Random random;
    private final RecordShapes shapes;
    private final Writer writer;

    private Batches(long seed, Writer writer) {
        this.random = new Random(seed);
        this.shapes = new RecordShapes(random);
        this.writer = writer;
    }

    static void run(File file, long seed) throws Exception {
        try (Writer writer = Corpus.writer(file)) {
            Batches batches = new Batches(seed, writer);
            for (byte magic = 0; magic <= 2; magic++)
                for (String codec : CODECS) if (magic == 2 || !codec.equals("zstd")) batches.whole(magic, codec);
            batches.levels();
            new ControlBatches(writer).all();
            batches.mixedMagic();
            batches.damaged();
        }
    }

    private static BatchBuilder batch(int magic, String codec, long base) {
        return new BatchBuilder((byte) magic, Compression.of(codec).build(), base);
    }

    private void emit(String name, byte magic, String codec, byte[] bytes) throws Exception {
        Corpus.line(writer, BatchReader.valid(name, magic, codec, bytes));
    }

    private static boolean exists(String shape, byte magic, String codec) {
        return switch (shape) {
            case "headers", "wide-varints" -> magic == 2;
            case "large" -> !codec.equals("none") && (magic > 0 || codec.equals("lz4"));
            case "many" -> magic == 2 || !codec.equals("none");
            default -> true;
        };
    }

    private void whole(byte magic, String codec) throws Exception {
        boolean isCurrent = magic == 2;
        for (String shape : SHAPES) {
            if (!exists(shape, magic, codec)) {
                // Draws the base offset that the shape would have had.
                if (shape.equals("wide-varints")) random.nextInt(1000);
                continue;
            }
            long base = shape.equals("one") ? 0 : 1000 + random.nextInt(1000);
            emit("plain/" + shape, magic, codec, batch(magic, codec, base).bytes(shapes.of(shape, base, isCurrent)));
        }
        if (magic >= 1) {
            long base = 5_000_000_000L;
            BatchBuilder batch = batch(magic, codec, base).appendedAt(START + 777).leaderEpoch(isCurrent ? 7 : -1);
            emit("log-append-time/mixed", magic, codec, batch.bytes(shapes.of("mixed", base, isCurrent)));
        }
        if (isCurrent) ofProducers(codec);
        ByteArrayOutputStream two = new ByteArrayOutputStream();
        two.write(batch(magic, codec, 10).bytes(shapes.of("nulls", 10, false)));
        two.write(batch(magic, codec, 20).bytes(shapes.of("mixed", 20, isCurrent)));
        emit("two-in-a-row", magic, codec, two.toByteArray());
    }

    private void ofProducers(String codec) throws Exception {
        byte magic = 2;
        for (String shape : List.of("one", "mixed", "headers")) {
            long base = random.nextInt(1 << 20);
            BatchBuilder idempotent = batch(magic, codec, base).producer(4242L, 3, 100).leaderEpoch(5);
            emit("idempotent/" + shape, magic, codec, idempotent.bytes(shapes.of(shape, base, true)));
            BatchBuilder transactional = batch(magic, codec, base).transactional().leaderEpoch(0)
                    .producer(Long.MAX_VALUE, Short.MAX_VALUE, Integer.MAX_VALUE - 2);
            emit("transactional/" + shape, magic, codec, transactional.bytes(shapes.of(shape, base, true)));
        }
        BatchBuilder cleaned = batch(magic, codec, 50).leaderEpoch(2).deleteHorizon(DAY_LATER);
        emit("delete-horizon/gaps", magic, codec, cleaned.bytes(shapes.of("gaps", 50, true)));
        BatchBuilder cleanedToo = batch(magic, codec, 50).producer(77L, 0, 0).transactional().leaderEpoch(2)
                .deleteHorizon(DAY_LATER);
        emit("delete-horizon-transactional/mixed", magic, codec, cleanedToo.bytes(shapes.of("mixed", 50, true)));
        // The last offset of a batch outlives its record when a log is compacted.
        MemoryRecordsBuilder compacted = new MemoryRecordsBuilder(
                new ByteBufferOutputStream(512), magic, Compression.of(codec).build(), TimestampType.CREATE_TIME, 900,
                RecordBatch.NO_TIMESTAMP, 9L, (short) 1, 10, false, false, 4, Integer.MAX_VALUE);
        compacted.appendWithOffset(903, START, "k".getBytes(), "v".getBytes());
        compacted.overrideLastOffset(950);
        emit("compacted/last-offset-kept", magic, codec, MessageType.bytes(compacted.build().buffer()));
    }

    private void levels() throws Exception {
        Map<String, Compression> levels = new LinkedHashMap<>();
        for (int level : new int[] {1, 9}) levels.put("gzip-" + level, Compression.gzip().level(level).build());
        for (int level : new int[] {1, 17}) levels.put("lz4-" + level, Compression.lz4().level(level).build());
        for (int level : new int[] {-5, 19}) levels.put("zstd-" + level, Compression.zstd().level(level).build());
        for (var level : levels.entrySet()) {
            byte[] bytes = new BatchBuilder((byte) 2, level.getValue(), 0).bytes(shapes.of("many", 0, false));
            emit("level/" + level.getKey(), (byte) 2, level.getKey().split("-")[0], bytes);
        }
    }

    private void mixedMagic() throws Exception {
        ByteArrayOutputStream all = new ByteArrayOutputStream();
        for (int magic = 0; magic <= 2; magic++) {
            long base = 3 * magic;
            all.write(batch(magic, magic == 1 ? "gzip" : "none", base).bytes(shapes.of("nulls", base, false)));
        }
        ObjectNode line = BatchReader.valid("mixed-magic", (byte) 2, "none", all.toByteArray());
        Corpus.line(writer, line.put("magic", -1));
    }

    private void damaged() throws Exception {
        for (byte magic = 0; magic <= 2; magic++) {
            byte[] good = batch(magic, "none", 0).bytes(shapes.of("one", 0, false));
            damage("crc", magic, good, x -> x[x.length - 1] ^= 1);
            damage("size-too-small", magic, good, x -> ByteBuffer.wrap(x).putInt(8, 5));
            damage("size-negative", magic, good, x -> ByteBuffer.wrap(x).putInt(8, -1));
            damage("magic-3", magic, good, x -> x[16] = 3);
            damage("magic-negative", magic, good, x -> x[16] = -1);
            damage("cut-short", magic, Arrays.copyOf(good, good.length - 1), x -> {});
            damage("header-only-11-bytes", magic, Arrays.copyOf(good, 11), x -> {});
        }
        byte[] good = batch(2, "none", 0).bytes(shapes.of("nulls", 0, false));
        damageBehindCrc("count-too-high", good, x -> ByteBuffer.wrap(x).putInt(57, 4));
        damageBehindCrc("count-too-low", good, x -> ByteBuffer.wrap(x).putInt(57, 2));
        damageBehindCrc("count-negative", good, x -> ByteBuffer.wrap(x).putInt(57, -1));
        damageBehindCrc("unknown-compression-7", good, x -> x[22] |= 7);
        damageBehindCrc("record-length-too-long", good, x -> x[61] += 2);
        damageBehindCrc("last-offset-delta-off", good, x -> ByteBuffer.wrap(x).putInt(23, 9));
        damageBehindCrc("gzip-flag-on-plain-data", good, x -> x[22] |= 1);
        damageBehindCrc("unused-attribute-bits-set", good, x -> x[21] |= 0x7f);
        for (String codec : CODECS.subList(1, CODECS.size())) {
            byte[] compressed = batch(2, codec, 0).bytes(shapes.of("mixed", 0, false));
            damageBehindCrc(codec + "-stream-damaged", compressed, x -> {
                for (int i = 61 + 2; i < 61 + 12; i++) x[i] ^= 0x55;
            });
        }
    }

    private void damage(String name, byte magic, byte[] good, Consumer<byte[]> change) throws Exception {
        byte[] bytes = good.clone();
        change.accept(bytes);
        Corpus.line(writer, BatchReader.damaged("broken/" + name, magic, bytes));
    }

    /** The checksum covers the damage. */
    private void damageBehindCrc(String name, byte[] good, Consumer<byte[]> change) throws Exception {
        damage(name, (byte) 2, good, bytes -> {
            change.accept(bytes);
            ByteBuffer.wrap(bytes).putInt(17, (int) Crc32C.compute(bytes, 21, bytes.length - 21));
        });
    }
}
