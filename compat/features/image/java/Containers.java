import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** A class of testcontainers with the image of klamm: prints each record that is read after a restart. */
public final class Containers {
  private static final String TOPIC = "orders";

  public static void main(String[] arguments) throws Exception {
    switch (arguments[0]) {
      case "apache" -> {
        KafkaContainer kafka = new KafkaContainer(
            DockerImageName.parse("klamm:8.3.0").asCompatibleSubstituteFor("apache/kafka"));
        try (kafka) {
          kafka.start();
          use(kafka, kafka.getBootstrapServers());
        }
      }
      case "confluent" -> {
        ConfluentKafkaContainer kafka = new ConfluentKafkaContainer(
            DockerImageName.parse("klamm:8.3.0").asCompatibleSubstituteFor("confluentinc/cp-kafka"));
        try (kafka) {
          kafka.start();
          use(kafka, kafka.getBootstrapServers());
        }
      }
      case "old", "old-kraft" -> old(arguments[0].endsWith("kraft"));
      default -> throw new IllegalArgumentException(arguments[0]);
    }
  }

  @SuppressWarnings("deprecation")
  private static void old(boolean isKraft) throws Exception {
    var kafka = new org.testcontainers.containers.KafkaContainer(
        DockerImageName.parse("klamm:8.3.0").asCompatibleSubstituteFor("confluentinc/cp-kafka"));
    try (kafka) {
      if (isKraft) {
        kafka.withKraft();
      }
      kafka.start();
      use(kafka, kafka.getBootstrapServers());
    }
  }

  private static void use(GenericContainer<?> container, String servers) throws Exception {
    produce(servers, "before");
    container.getDockerClient().restartContainerCmd(container.getContainerId()).withTimeout(1).exec();
    produce(servers, "after");
    Map<String, Object> settings = Map.of("bootstrap.servers", servers, "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.assign(List.of(new TopicPartition(TOPIC, 0)));
      for (int count = 0; count < 2; ) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          System.out.println(record.value());
          count++;
        }
      }
    }
  }

  private static void produce(String servers, String text) throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", servers);
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      producer.send(new ProducerRecord<>(TOPIC, text)).get();
    }
  }
}
