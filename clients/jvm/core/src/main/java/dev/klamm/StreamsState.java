package dev.klamm;

import java.util.List;
import java.util.Optional;

/**
 * Reads the state of a KafkaStreams object through reflection. Streams catches the exception of its own threads and
 * shuts down, so only its state shows the crash.
 */
record StreamsState(Object streams) {
    private static final String TYPE = "org.apache.kafka.streams.KafkaStreams";

    /**
     * Finds the object that a stop callback closes: {@code streams::close} holds it directly, and {@code billing::stop}
     * in a field. If there are several, it is unknown which one is the application.
     */
    static Optional<StreamsState> stoppedBy(Runnable stop) {
        try {
            List<Object> found = Reachable.from(List.of(stop), 2).stream()
                    .filter(each -> each.getClass().getName().equals(TYPE)).toList();
            return found.size() == 1 ? Optional.of(new StreamsState(found.get(0))) : Optional.empty();
        } catch (RuntimeException changedMeanwhile) {
            return Optional.empty(); // another thread has changed a collection
        }
    }

    /** Returns a name such as "RUNNING" or "ERROR", or "" if the state cannot be read. */
    String read() {
        try {
            return String.valueOf(streams.getClass().getMethod("state").invoke(streams));
        } catch (ReflectiveOperationException error) {
            return "";
        }
    }
}
