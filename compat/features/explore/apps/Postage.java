import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.core.ProducerFactory;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.support.serializer.ErrorHandlingDeserializer;
import org.springframework.util.backoff.FixedBackOff;

/** Computes the postage of each shipment, with a Spring Kafka listener. */
@Configuration(proxyBeanMethods = false)
@EnableKafka
public class Postage {
    private static final String SERVERS = System.getenv("SPRING_KAFKA_BOOTSTRAP_SERVERS");
    private static boolean fixed;

    public record Shipment(String parcel, int items) {
        static Shipment parse(String topic, byte[] value) {
            if (value == null) {
                return null;
            }
            String[] fields = new String(value, StandardCharsets.UTF_8).split(",");
            return new Shipment(fields[0], Integer.parseInt(fields[2]));
        }
    }

    public static class Listener {
        private final KafkaTemplate<String, String> template;

        Listener(KafkaTemplate<String, String> template) {
            this.template = template;
        }

        @KafkaListener(topics = "shipments", groupId = "postage")
        public void charge(ConsumerRecord<String, Shipment> record) {
            Shipment shipment = record.value();
            if (shipment == null) {
                return;
            }
            String charge = "{\"parcel\": \"%s\", \"cents\": %d, \"chargedAtMs\": %d}"
                    .formatted(shipment.parcel(), 490 + 120 * shipment.items(), System.currentTimeMillis());
            var send = template.send("postage", shipment.parcel(), charge);
            if (fixed) { // Bug: ignored-send-result
                send.join();
            }
        }
    }

    public static void main(String[] arguments) {
        fixed = List.of(arguments).contains("--fixed");
        new AnnotationConfigApplicationContext(Postage.class).registerShutdownHook();
    }

    @Bean
    ProducerFactory<String, String> producers() {
        return new DefaultKafkaProducerFactory<>(
                Map.of("bootstrap.servers", SERVERS), new StringSerializer(), new StringSerializer());
    }

    @Bean
    Listener listener(ProducerFactory<String, String> producers) {
        return new Listener(new KafkaTemplate<>(producers));
    }

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, Shipment> kafkaListenerContainerFactory() {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", SERVERS,
                "isolation.level", "read_committed",
                "auto.offset.reset", fixed ? "earliest" : "latest"); // Bug: reset-to-latest
        Deserializer<Shipment> values = Shipment::parse;
        if (fixed) { // Bug: poison-pill
            values = new ErrorHandlingDeserializer<>(values);
        }
        var factory = new ConcurrentKafkaListenerContainerFactory<String, Shipment>();
        factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(settings, new StringDeserializer(), values));
        // The default handler skips a record after ten attempts. This one skips only those that cannot be parsed.
        factory.setCommonErrorHandler(new DefaultErrorHandler(new FixedBackOff(200, FixedBackOff.UNLIMITED_ATTEMPTS)));
        return factory;
    }
}
