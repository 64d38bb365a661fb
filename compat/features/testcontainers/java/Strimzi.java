import io.strimzi.test.container.StrimziKafkaCluster;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Starts Strimzi's test container, and sends a record through a topic that has a replica on each broker. */
public final class Strimzi {
  private static final String TOPIC = "orders";

  public static void main(String[] arguments) throws Exception {
    short brokers = Short.parseShort(arguments[0].replaceAll("\\D", ""));
    var builder = new StrimziKafkaCluster.StrimziKafkaClusterBuilder().withNumberOfBrokers(brokers);
    if (arguments[0].endsWith("dedicated")) {
      builder.withDedicatedRoles().withNumberOfControllers(brokers);
    }
    var cluster = builder.build();
    cluster.start();
    try {
      roundTrip(Map.of("bootstrap.servers", cluster.getBootstrapServers()), brokers);
    } finally {
      cluster.stop();
    }
  }

  private static void roundTrip(Map<String, Object> settings, short brokers) throws Exception {
    try (var admin = Admin.create(settings);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      var topic = new NewTopic(TOPIC, 1, brokers).configs(Map.of("min.insync.replicas", "" + brokers));
      admin.createTopics(List.of(topic)).all().get();
      producer.send(new ProducerRecord<>(TOPIC, "hello")).get();
      var partition = new TopicPartition(TOPIC, 0);
      consumer.assign(List.of(partition));
      consumer.seek(partition, 0);
      consumer.poll(Duration.ofSeconds(30)).forEach(record -> System.out.println("record: " + record.value()));
      System.out.println("brokers: " + admin.describeCluster().nodes().get().size());
    }
  }
}
