package dev.klamm;

import java.lang.reflect.InvocationTargetException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** Calls a serializer of kafka-clients through reflection, because klamm does not depend on that library. */
final class KafkaSerializer {
    private static final String COMMON = "org.apache.kafka.common.";

    /** Each header is a list of its name and its value. */
    record Serialized(byte[] data, List<List<Object>> headers) {
    }

    private KafkaSerializer() {
    }

    /** Serializes as a producer does, with the method that can add headers. Throws IllegalArgumentException. */
    static Serialized serialize(Object serializer, String topic, Object data) {
        ClassLoader loader = serializer.getClass().getClassLoader();
        try {
            Class<?> header = Class.forName(COMMON + "header.Header", true, loader);
            Object headers = Class.forName(COMMON + "header.internals.RecordHeaders", true, loader).getConstructor()
                    .newInstance();
            Class<?> type = Class.forName(COMMON + "serialization.Serializer", true, loader);
            byte[] bytes = (byte[]) type.getMethod("serialize", String.class,
                    Class.forName(COMMON + "header.Headers", true, loader), Object.class)
                    .invoke(type.cast(serializer), topic, headers, data);
            List<List<Object>> pairs = new ArrayList<>();
            for (Object each : (Iterable<?>) headers) {
                pairs.add(Arrays.asList(header.getMethod("key").invoke(each), header.getMethod("value").invoke(each)));
            }
            return new Serialized(bytes, pairs);
        } catch (InvocationTargetException error) {
            throw new IllegalArgumentException("cannot serialize " + data + ": " + error.getCause(), error.getCause());
        } catch (ReflectiveOperationException | ClassCastException error) {
            throw new IllegalArgumentException("the serializer must implement " + COMMON + "serialization.Serializer, "
                    + "but is a " + serializer.getClass().getName(), error);
        }
    }
}
