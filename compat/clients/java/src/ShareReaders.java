import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Members of a share group that process the records of a topic.
 *
 * <p>The first line of the input has tab-separated fields: bootstrap servers, topic, group, number of members, number of
 * records. Each record has a number as its value, whose last digit decides what happens to it: 3 is released once, 7
 * rejected, and all others are accepted. Each acknowledgement is a line: member, value, number of deliveries, type. The
 * last line is "done".
 */
public final class ShareReaders {
    private static PrintStream output;

    public static void main(String[] arguments) throws Exception {
        output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        System.setOut(System.err);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        String[] fields = input.readLine().split("\t", -1);
        Properties settings = new Properties();
        settings.put("bootstrap.servers", fields[0]);
        beginAtTheStart(settings, fields[2]);
        AtomicInteger left = new AtomicInteger(Integer.parseInt(fields[4]));
        List<Thread> members = new ArrayList<>();
        for (int number = 0; number < Integer.parseInt(fields[3]); number++) {
            String name = "member-" + number;
            Thread member = new Thread(() -> process(name, settings, fields[1], fields[2], left));
            member.start();
            members.add(member);
        }
        for (Thread member : members) {
            member.join();
        }
        output.println("done");
    }

    private static void beginAtTheStart(Properties settings, String group) throws Exception {
        ConfigResource resource = new ConfigResource(ConfigResource.Type.GROUP, group);
        ConfigEntry entry = new ConfigEntry("share.auto.offset.reset", "earliest");
        try (Admin admin = Admin.create(settings)) {
            admin.incrementalAlterConfigs(
                Map.of(resource, List.of(new AlterConfigOp(entry, AlterConfigOp.OpType.SET)))).all().get();
        }
    }

    private static void process(String name, Properties common, String topic, String group, AtomicInteger left) {
        Properties settings = new Properties();
        settings.putAll(common);
        settings.put("client.id", name);
        settings.put("group.id", group);
        settings.put("share.acknowledgement.mode", "explicit");
        ByteArrayDeserializer bytes = new ByteArrayDeserializer();
        try (KafkaShareConsumer<byte[], byte[]> consumer = new KafkaShareConsumer<>(settings, bytes, bytes)) {
            consumer.subscribe(List.of(topic));
            while (left.get() > 0) {
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(200))) {
                    String value = new String(record.value(), StandardCharsets.UTF_8);
                    int count = record.deliveryCount().orElse((short) 0);
                    AcknowledgeType type = typeFor(value, count);
                    consumer.acknowledge(record, type);
                    if (type != AcknowledgeType.RELEASE) {
                        left.decrementAndGet();
                    }
                    output.println(name + "\t" + value + "\t" + count + "\t" + type.name());
                }
                Map<TopicIdPartition, Optional<KafkaException>> results = consumer.commitSync();
                results.forEach((partition, error) -> error.ifPresent(e -> output.println("error\t" + partition + "\t" + e)));
            }
        } catch (RuntimeException failure) {
            output.println("error\t" + name + "\t" + failure);
            left.set(0);
        }
    }

    private static AcknowledgeType typeFor(String value, int count) {
        if (value.endsWith("3") && count == 1) {
            return AcknowledgeType.RELEASE;
        }
        return value.endsWith("7") ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT;
    }
}
