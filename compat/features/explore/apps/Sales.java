import java.util.List;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.KeyValueStore;

/**
 * Keeps each shop's total of sales, with Kafka Streams. It processes exactly once, unless it gets the argument
 * --at-least-once. All other settings have their defaults, including the state directory and the commit interval.
 */
public final class Sales {
    private Sales() {}

    public static void main(String[] arguments) throws InterruptedException {
        var flags = List.of(arguments);
        var settings = new Properties();
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "sales");
        settings.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        if (!flags.contains("--at-least-once")) {
            settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        }
        var streams = new KafkaStreams(topology(flags.contains("--fixed")), settings);
        var failed = new CountDownLatch(1);
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                failed.countDown();
            }
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
        failed.await();
        System.exit(1);
    }

    private static Topology topology(boolean fixed) {
        var store = Materialized.<String, Long, KeyValueStore<Bytes, byte[]>>as("totals")
                .withKeySerde(Serdes.String())
                .withValueSerde(Serdes.Long());
        if (!fixed) { // Bug: store-without-changelog
            store = store.withLoggingDisabled();
        }
        var builder = new StreamsBuilder();
        builder.stream("sales", Consumed.with(Serdes.String(), Serdes.String()))
                .flatMapValues(Sales::cents)
                .groupByKey()
                .reduce(Long::sum, store)
                .toStream()
                .mapValues(total -> Long.toString(total))
                .to("sales-totals", Produced.with(Serdes.String(), Serdes.String()));
        return builder.build();
    }

    /** Returns the amount of a sale such as "R100,350", or nothing if the value is not a sale. */
    private static List<Long> cents(String sale) {
        String[] fields = sale == null ? new String[0] : sale.split(",");
        try {
            return fields.length == 2 ? List.of(Long.parseLong(fields[1].strip())) : List.of();
        } catch (NumberFormatException error) {
            return List.of();
        }
    }
}
