import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;

/**
 * Members of share and streams groups with their default settings, for steps.py.
 *
 * <p>An input line is "NAME share|streams BOOTSTRAP GROUP TOPIC DIRECTORY", or "NAME close". An output line is the name
 * of a member, and the value of a record that it has read, or "closed".
 */
public final class Members {
    private static PrintStream output;

    private Members() { }

    public static void main(String[] arguments) throws Exception {
        output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        System.setOut(System.err);
        Map<String, Runnable> closers = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] fields = line.split(" ");
            if (fields[1].equals("close")) {
                closers.remove(fields[0]).run();
            } else {
                closers.put(fields[0], fields[1].equals("share") ? share(fields) : streams(fields));
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static Runnable share(String[] fields) {
        Map<String, Object> settings = Map.of("bootstrap.servers", fields[2], "group.id", fields[3]);
        AtomicBoolean isOpen = new AtomicBoolean(true);
        new Thread(() -> {
            StringDeserializer text = new StringDeserializer();
            try (var consumer = new KafkaShareConsumer<>(settings, text, text)) {
                consumer.subscribe(List.of(fields[4]));
                while (isOpen.get()) {
                    consumer.poll(Duration.ofMillis(20))
                        .forEach(record -> output.println(fields[0] + " " + record.value()));
                }
            }
            output.println(fields[0] + " closed");
        }).start();
        return () -> isOpen.set(false);
    }

    private static Runnable streams(String[] fields) {
        Properties settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", fields[2], "application.id", fields[3], "group.protocol", "streams",
            "state.dir", fields[5] + "/" + fields[0]));
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(fields[4], Consumed.with(Serdes.String(), Serdes.String()))
            .foreach((key, value) -> output.println(fields[0] + " " + value));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.start();
        return () -> {
            streams.close();
            output.println(fields[0] + " closed");
        };
    }
}
