import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.redpanda.RedpandaContainer;
import org.testcontainers.utility.DockerImageName;

/** Uses the Kafka and Redpanda modules of Testcontainers for Java. See test_modules.py for what it prints. */
public final class Modules {
  private static final String TOPIC = "orders";
  private static final String APACHE_TOOL = "/opt/kafka/bin/kafka-topics.sh";
  private static final String REDPANDA = "docker.redpanda.com/redpandadata/redpanda:v23.1.2";

  public static void main(String[] arguments) throws Exception {
    switch (arguments[0]) {
      case "zookeeper" -> old(false);
      case "kraft" -> old(true);
      case "apache" -> apache();
      case "confluent" -> confluent();
      case "generic" -> generic();
      case "registry" -> registry();
      case "redpanda" -> redpanda();
      case "redpanda-sasl" -> redpandaWithSasl();
      default -> throw new IllegalArgumentException(arguments[0]);
    }
  }

  @SuppressWarnings("deprecation")
  private static void old(boolean isKraft) throws Exception {
    var image = DockerImageName.parse("confluentinc/cp-kafka:" + (isKraft ? "7.4.0" : "5.4.3"));
    try (var kafka = new org.testcontainers.containers.KafkaContainer(image)) {
      (isKraft ? kafka.withKraft() : kafka).start();
      roundTrip(at(kafka.getBootstrapServers()));
      listTopics(kafka, "kafka-topics", 9092);
    }
  }

  private static void apache() throws Exception {
    try (var kafka = new KafkaContainer("apache/kafka:3.8.0")) {
      kafka.start();
      roundTrip(at(kafka.getBootstrapServers()));
      listTopics(kafka, APACHE_TOOL, 9093);
    }
  }

  private static void confluent() throws Exception {
    try (var kafka = new ConfluentKafkaContainer("confluentinc/cp-kafka:7.4.0")) {
      kafka.start();
      roundTrip(at(kafka.getBootstrapServers()));
      listTopics(kafka, "kafka-topics", 9093);
    }
  }

  /** The image advertises localhost:9092, so only tools inside the container can use the broker. */
  private static void generic() throws Exception {
    try (var kafka = new GenericContainer<>("apache/kafka:4.1.0").withExposedPorts(9092)) {
      kafka.start();
      String options = " --bootstrap-server localhost:9092 --topic " + TOPIC;
      var result = kafka.execInContainer("sh", "-c", "echo hello | /opt/kafka/bin/kafka-console-producer.sh" + options
          + " && /opt/kafka/bin/kafka-console-consumer.sh --from-beginning --max-messages 1" + options);
      System.out.println("record: " + result.getStdout().strip());
      listTopics(kafka, APACHE_TOOL, 9092);
    }
  }

  private static void registry() throws Exception {
    try (var network = Network.newNetwork();
        var kafka = new ConfluentKafkaContainer("confluentinc/cp-kafka:7.4.0");
        var registry = new GenericContainer<>("confluentinc/cp-schema-registry:7.4.0")) {
      kafka.withListener("kafka:19092").withNetwork(network);
      registry.withNetwork(network).dependsOn(kafka).withExposedPorts(8081)
          .withEnv("SCHEMA_REGISTRY_HOST_NAME", "registry")
          .withEnv("SCHEMA_REGISTRY_LISTENERS", "http://0.0.0.0:8081")
          .withEnv("SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS", "PLAINTEXT://kafka:19092")
          .waitingFor(Wait.forHttp("/subjects")).start();
      roundTrip(at(kafka.getBootstrapServers()));
      register("http://" + registry.getHost() + ":" + registry.getMappedPort(8081));
    }
  }

  private static void redpanda() throws Exception {
    try (var redpanda = new RedpandaContainer(REDPANDA)) {
      redpanda.start();
      roundTrip(at(redpanda.getBootstrapServers()));
      register(redpanda.getSchemaRegistryAddress());
    }
  }

  private static void redpandaWithSasl() throws Exception {
    try (var redpanda = new RedpandaContainer(REDPANDA).enableAuthorization().enableSasl().withSuperuser("alice")) {
      redpanda.start();
      post(redpanda.getAdminAddress() + "/v1/security/users",
          "{\"username\": \"alice\", \"password\": \"alice-secret\", \"algorithm\": \"SCRAM-SHA-256\"}");
      roundTrip(login(redpanda.getBootstrapServers(), "alice-secret"));
      register(redpanda.getSchemaRegistryAddress());
      try (var admin = Admin.create(login(redpanda.getBootstrapServers(), "wrong"))) {
        admin.listTopics().names().get();
      } catch (ExecutionException error) {
        if (!(error.getCause() instanceof SaslAuthenticationException)) {
          throw error;
        }
        System.out.println("wrong password: refused");
      }
    }
  }

  private static Map<String, Object> at(String servers) {
    return new HashMap<>(Map.of("bootstrap.servers", servers, "group.id", "readers", "auto.offset.reset", "earliest"));
  }

  private static Map<String, Object> login(String servers, String password) {
    Map<String, Object> settings = at(servers);
    settings.put("security.protocol", "SASL_PLAINTEXT");
    settings.put("sasl.mechanism", "SCRAM-SHA-256");
    settings.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required"
        + " username=\"alice\" password=\"" + password + "\";");
    return settings;
  }

  private static void roundTrip(Map<String, Object> settings) throws Exception {
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      producer.send(new ProducerRecord<>(TOPIC, "hello")).get();
    }
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(TOPIC));
      consumer.poll(Duration.ofSeconds(30)).forEach(record -> System.out.println("record: " + record.value()));
    }
  }

  private static void listTopics(GenericContainer<?> kafka, String tool, int port) throws Exception {
    var result = kafka.execInContainer(tool, "--bootstrap-server", "localhost:" + port, "--list", "--exclude-internal");
    System.out.println("exec: " + result.getExitCode() + " " + result.getStdout().strip());
  }

  private static void register(String address) throws Exception {
    String body = post(address + "/subjects/orders-value/versions", "{\"schema\": \"\\\"string\\\"\"}");
    System.out.println("schema: " + body.replaceAll("(?s).*\"id\": ?([0-9]+).*", "$1"));
  }

  private static String post(String url, String json) throws Exception {
    var request = HttpRequest.newBuilder(URI.create(url)).header("Content-Type", "application/json");
    var response = HttpClient.newHttpClient()
        .send(request.POST(HttpRequest.BodyPublishers.ofString(json)).build(), HttpResponse.BodyHandlers.ofString());
    if (response.statusCode() != 200) {
      throw new IllegalStateException(url + ": " + response.body());
    }
    return response.body();
  }
}
