import io.confluent.kafka.serializers.KafkaAvroDeserializer;
import io.confluent.kafka.serializers.KafkaAvroSerializer;
import java.io.File;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericRecord;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** Confluent's serializers for Avro. See README.md for the arguments and the output. */
public class Serializers {
    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0], url = arguments[1];
        if (arguments[3].equals("write")) {
            write(bootstrap, url, new Schema.Parser().parse(new File(arguments[2], "order.avsc")));
        } else {
            read(bootstrap, url, Integer.parseInt(arguments[4].replaceAll("\\D", "")));
        }
    }

    private static void write(String bootstrap, String url, Schema schema) throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap,
            "schema.registry.url", url,
            "key.serializer", KafkaAvroSerializer.class,
            "value.serializer", KafkaAvroSerializer.class);
        GenericRecord order = new GenericData.Record(schema);
        order.put("name", "java");
        order.put("count", 1);
        try (KafkaProducer<Object, Object> producer = new KafkaProducer<>(settings)) {
            producer.send(new ProducerRecord<>("avro", order)).get();
        }
    }

    private static void read(String bootstrap, String url, int missing) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap,
            "schema.registry.url", url,
            "key.deserializer", KafkaAvroDeserializer.class,
            "value.deserializer", KafkaAvroDeserializer.class);
        TopicPartition partition = new TopicPartition("avro", 0);
        try (KafkaConsumer<Object, GenericRecord> consumer = new KafkaConsumer<>(settings)) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            while (missing > 0) {
                for (ConsumerRecord<Object, GenericRecord> record : consumer.poll(Duration.ofSeconds(1))) {
                    GenericRecord order = record.value();
                    System.out.printf("[\"avro\", \"%s\", %s]%n", order.get("name"), order.get("count"));
                    missing--;
                }
            }
        }
    }
}
