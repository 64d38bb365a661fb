import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;

/** Records for batches, by the name of what is unusual about them. */
final class RecordShapes {
    record Entry(long offset, long timestamp, byte[] key, byte[] value, Header[] headers) {}

    static final long START = 1735689600000L;
    private static final Header[] NONE = {};

    private final Random random;

    RecordShapes(Random random) {
        this.random = random;
    }

    List<Entry> of(String shape, long base, boolean hasHeaders) {
        List<Entry> l = new ArrayList<>();
        switch (shape) {
            case "one" -> add(l, base, 0, "k".getBytes(), "v".getBytes());
            case "empty-key-value" -> {
                add(l, base, 0, new byte[0], new byte[0]);
                add(l, base + 1, 5, new byte[0], null);
            }
            case "nulls" -> {
                add(l, base, 0, null, "v".getBytes());
                add(l, base + 1, 1, "k".getBytes(), null);
                add(l, base + 2, 2, null, null);
            }
            case "mixed" -> {
                for (int i = 0; i < 10; i++) {
                    long timestamp = START + random.nextInt(100000) - 20000;
                    byte[] key = random.nextInt(4) == 0 ? null : bytes(random.nextInt(20));
                    byte[] value = random.nextInt(5) == 0 ? null : text(random.nextInt(300));
                    l.add(new Entry(base + i, timestamp, key, value, hasHeaders ? headers(i % 4) : NONE));
                }
            }
            case "gaps" -> {
                long offset = base;
                for (int i = 0; i < 6; i++) {
                    byte[] value = text(20);
                    l.add(new Entry(offset, START + i, key(i), value, hasHeaders ? headers(1) : NONE));
                    offset += 1 + random.nextInt(200);
                }
            }
            case "headers" -> {
                for (int i = 0; i < 5; i++) l.add(new Entry(base + i, START + i, key(i), text(10), headers(i)));
            }
            case "no-timestamp" -> {
                add(l, base, -1 - START, "k".getBytes(), "v".getBytes());
                add(l, base + 1, -1 - START, "k2".getBytes(), "v2".getBytes());
            }
            case "wide-varints" -> {
                add(l, base, 0, bytes(64), bytes(63));
                add(l, base + 63, 64, bytes(128), bytes(8191));
                add(l, base + 64, -65, bytes(1), bytes(8192));
                add(l, base + 70000, 9000000000L, bytes(2), bytes(1));
                add(l, base + Integer.MAX_VALUE, -START, bytes(2), bytes(1));
            }
            case "many" -> {
                for (int i = 0; i < 300; i++) add(l, base + i, i, ("key-" + i % 7).getBytes(), text(12 + i % 9));
            }
            case "large" -> {
                for (int i = 0; i < 60; i++)
                    add(l, base + i, i, ("key-" + i).getBytes(), i % 6 == 0 ? bytes(700) : text(3000));
            }
            default -> throw new IllegalStateException(shape);
        }
        return l;
    }

    private static void add(List<Entry> list, long offset, long sinceStart, byte[] key, byte[] value) {
        list.add(new Entry(offset, START + sinceStart, key, value, NONE));
    }

    private static byte[] key(int i) {
        return ("k" + i).getBytes();
    }

    private byte[] bytes(int size) {
        byte[] x = new byte[size];
        random.nextBytes(x);
        return x;
    }

    private byte[] text(int size) {
        StringBuilder s = new StringBuilder();
        while (s.length() < size) s.append("value-").append(random.nextInt(50)).append(' ');
        return s.substring(0, size).getBytes(StandardCharsets.UTF_8);
    }

    private Header[] headers(int count) {
        Header[] h = new Header[count];
        for (int i = 0; i < count; i++) {
            h[i] = switch (i % 4) {
                case 0 -> new RecordHeader("h" + i, bytes(random.nextInt(10)));
                case 1 -> new RecordHeader("null-value", (byte[]) null);
                case 2 -> new RecordHeader("", new byte[0]);
                default -> new RecordHeader("ключ🔑", bytes(130));
            };
        }
        return h;
    }
}
