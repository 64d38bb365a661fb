import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The recipes of docs/guides/recipes.md with Kafka's own client, and the controls over HTTP.
 *
 * <p>Each line of the input is a recipe, the bootstrap servers, the URL of the controls, and whether the application
 * has its bug. The output has a line with "passed" or the failure.
 */
public final class Recipes {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    private final String servers;
    private final String controlUrl;
    private final boolean hasBug;

    private Recipes(String servers, String controlUrl, boolean hasBug) {
        this.servers = servers;
        this.controlUrl = controlUrl;
        this.hasBug = hasBug;
    }

    public static void main(String[] arguments) throws IOException {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null;) {
            String[] words = line.split(" ");
            try {
                new Recipes(words[1], words[2], Boolean.parseBoolean(words[3])).run(words[0]);
                System.out.println("outcome: passed");
            } catch (Exception | AssertionError failure) {
                System.out.println("outcome: " + failure.toString().replace('\n', ' '));
            }
        }
    }

    private void run(String recipe) throws Exception {
        switch (recipe) {
            case "lost_response" -> lostResponse();
            case "death_at_a_record" -> deathInABatch();
            case "failed_commit" -> failedCommit();
            case "moved_leader" -> movedLeader();
            case "isolated_leader" -> isolatedLeader();
            case "retention" -> retention();
            case "transaction_timeout" -> transactionTimeout();
            case "poison_record" -> poisonRecord();
            case "released_record" -> releasedRecord();
            default -> throw new IllegalArgumentException(recipe);
        }
    }

    // -- helpers

    private JsonNode control(String name, Map<String, ?> arguments) throws IOException, InterruptedException {
        var request = HttpRequest.newBuilder(URI.create(controlUrl + "/control/" + name))
            .POST(HttpRequest.BodyPublishers.ofString(JSON.writeValueAsString(arguments)));
        var response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
        JsonNode result = JSON.readTree(response.body());
        if (response.statusCode() != 200) {
            throw new AssertionError(result.get("error").asText());
        }
        return result;
    }

    /** A rule for a try block. Its end removes the rule, and fails if that has never applied. */
    private final class Fault implements AutoCloseable {
        private final int id;

        Fault(Map<String, ?> rule) throws IOException, InterruptedException {
            id = control("fault", rule).get("id").asInt();
        }

        @Override
        public void close() throws IOException, InterruptedException {
            JsonNode rule = control("clear", Map.of("id", id)).get("rules").get(0);
            if (rule.get("hits").asInt() == 0 && !rule.get("is_optional").asBoolean()) {
                throw new AssertionError(rule.get("text").asText());
            }
        }
    }

    private interface Step<T> {
        void accept(T value) throws Exception;
    }

    private KafkaProducer<String, String> producer(Map<String, ?> settings) {
        var all = new HashMap<String, Object>(settings);
        all.put("bootstrap.servers", servers);
        return new KafkaProducer<>(all, new StringSerializer(), new StringSerializer());
    }

    private void send(String topic, String... values) {
        try (var producer = producer(Map.of())) {
            for (String value : values) {
                producer.send(new ProducerRecord<>(topic, 0, null, value));
            }
        }
    }

    private List<String> values(String topic) throws IOException, InterruptedException {
        return control("records", Map.of("topic", topic)).findValuesAsText("value");
    }

    private static void assertEquals(Object expected, Object actual) {
        if (!expected.equals(actual)) {
            throw new AssertionError("expected " + expected + ", but got " + actual);
        }
    }

    private KafkaConsumer<String, String> billingConsumer(String clientId, String reset) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "client.id", clientId,
            "group.id", "billing", "enable.auto.commit", false, "auto.offset.reset", reset);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        return consumer;
    }

    private static List<String> nextBatch(KafkaConsumer<String, String> consumer) {
        var batch = new ArrayList<String>();
        consumer.poll(Duration.ofMillis(50)).forEach(record -> batch.add(record.value()));
        return batch;
    }

    /** Calls the step again and again on a thread, as the application's main loop does. */
    private AutoCloseable running(String reset, Step<KafkaConsumer<String, String>> step) {
        var stopped = new AtomicBoolean();
        var loop = new FutureTask<Void>(() -> {
            try (var consumer = billingConsumer("billing", reset)) {
                while (!stopped.get()) {
                    step.accept(consumer);
                }
            }
            return null;
        });
        new Thread(loop).start();
        return () -> {
            stopped.set(true);
            loop.get();
        };
    }

    private void awaitNoLag() throws IOException, InterruptedException {
        control("wait", Map.of("group", "billing", "lag", 0));
    }

    // -- the recipes

    private void lostResponse() throws Exception {
        var fault = new Fault(Map.of("do", "lose_response", "api", "Produce", "topic", "orders"));
        try (fault; var producer = producer(Map.of("enable.idempotence", !hasBug))) {
            producer.send(new ProducerRecord<>("orders", "tea")).get();
        }
        assertEquals(List.of("tea"), values("orders"));
    }

    private static void bill(KafkaConsumer<String, String> consumer, Step<String> charge, boolean commitsFirst)
            throws Exception {
        List<String> batch = nextBatch(consumer);
        if (batch.isEmpty()) {
            return;
        }
        if (commitsFirst) {
            consumer.commitSync();
        }
        for (String order : batch) {
            charge.accept(order);
        }
        consumer.commitSync();
    }

    private void deathInABatch() throws Exception {
        var charged = new TreeSet<String>();
        var isDead = new AtomicBoolean();
        send("orders", "tea", "milk", "rice");
        try (var first = billingConsumer("first", "earliest")) {
            while (!isDead.get()) {
                try {
                    bill(first, order -> {
                        if (order.equals("milk")) {
                            throw new InterruptedException();
                        }
                        charged.add(order);
                    }, hasBug);
                } catch (InterruptedException death) {
                    isDead.set(true);
                }
            }
            var silence = new Fault(
                Map.of("do", "hold", "client_id", "first", "side", "request", "times", 0, "optional", true));
            try (silence) {
                control("expel", Map.of("group", "billing"));
                var second = running("earliest", consumer -> bill(consumer, charged::add, hasBug));
                try (second) {
                    awaitNoLag();
                }
            }
        }
        assertEquals(Set.of("tea", "milk", "rice"), charged);
    }

    private void billOnce(KafkaConsumer<String, String> consumer, List<String> charges) throws Exception {
        try {
            bill(consumer, order -> {
                if (hasBug || !charges.contains(order)) {
                    charges.add(order);
                }
            }, false);
        } catch (CommitFailedException failure) {
            System.err.println("the batch will come again: " + failure);
        }
    }

    private void failedCommit() throws Exception {
        var charges = new ArrayList<String>();
        var application = running("earliest", consumer -> billOnce(consumer, charges));
        try (application) {
            try (var commit = new Fault(Map.of("do", "hold", "api", "OffsetCommit", "side", "request"))) {
                send("orders", "tea");
                control("wait", Map.of("fault", commit.id));
                control("expel", Map.of("group", "billing"));
            }
            awaitNoLag();
        }
        assertEquals(List.of("tea"), charges);
    }

    private void movedLeader() throws Exception {
        try (var producer = producer(Map.of("acks", hasBug ? "0" : "all"))) {
            producer.send(new ProducerRecord<>("orders", "tea")).get();
            control("wait", Map.of("topic", "orders", "records", 1));
            control("move", Map.of("topic", "orders"));
            producer.send(new ProducerRecord<>("orders", "milk")).get();
            control("wait", Map.of("topic", "orders", "records", 2, "timeout", 3));
        }
        assertEquals(List.of("tea", "milk"), values("orders"));
    }

    private void isolatedLeader() throws Exception {
        try (var hasty = producer(Map.of("acks", "1")); var careful = producer(Map.of("acks", hasBug ? "1" : "all"))) {
            int former = hasty.partitionsFor("orders").get(0).leader().id();
            Future<?> lost;
            Future<?> kept;
            try (var held = new Fault(Map.of("do", "hold", "api", "Produce", "side", "request", "times", 2))) {
                lost = hasty.send(new ProducerRecord<>("orders", "lost"));
                kept = careful.send(new ProducerRecord<>("orders", "kept"));
                control("wait", Map.of("fault", held.id, "hits", 2));
                control("node", Map.of("id", former, "do", "isolate"));
            }
            lost.get();
            control("node", Map.of("id", former, "do", "rejoin"));
            kept.get();
        }
        assertEquals(List.of("kept"), values("orders"));
    }

    private void retention() throws Exception {
        var charges = new ArrayList<String>();
        Step<String> runWith = order -> {
            var application = running(hasBug ? "latest" : "earliest", consumer -> bill(consumer, charges::add, false));
            try (application) {
                control("wait", Map.of("group", "billing", "members", 1));
                send("orders", order);
                awaitNoLag();
            }
        };
        runWith.accept("tea");
        send("orders", "too old");
        control("advance", Map.of("by", "8d"));
        send("orders", "milk");
        runWith.accept("rice");
        assertEquals(List.of("tea", "milk", "rice"), charges);
    }

    private void transfer(Callable<?> approve) throws Exception {
        for (int attempt = 0; attempt < (hasBug ? 1 : 3); attempt++) {
            try (var producer = producer(Map.of("transactional.id", "transfers"))) {
                producer.initTransactions();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("ledger", "debit")).get();
                approve.call();
                producer.send(new ProducerRecord<>("ledger", "credit")).get();
                producer.commitTransaction();
                return;
            } catch (KafkaException | ExecutionException failure) {
                System.err.println("the transfer has failed: " + failure);
            }
        }
    }

    private void transactionTimeout() throws Exception {
        Iterator<String> durations = List.of("2m", "1s").iterator();
        transfer(() -> control("advance", Map.of("by", durations.next())));
        assertEquals(List.of("debit", "credit"), values("ledger"));
    }

    private void chargeOrSetAside(String order, KafkaProducer<String, String> producer, List<String> charges)
            throws Exception {
        try {
            charges.add(JSON.readTree(order).asText());
        } catch (IOException poison) {
            if (!hasBug) {
                producer.send(new ProducerRecord<>("dead-orders", order)).get();
            }
        }
    }

    private void poisonRecord() throws Exception {
        var charges = new ArrayList<String>();
        send("orders", "\"tea\"", "{oops", "\"milk\"");
        var fault = new Fault(
            Map.of("do", "error", "api", "Produce", "topic", "dead-orders", "error", "NOT_ENOUGH_REPLICAS"));
        try (fault; var producer = producer(Map.of())) {
            Step<String> charge = order -> chargeOrSetAside(order, producer, charges);
            var application = running("earliest", consumer -> bill(consumer, charge, false));
            try (application) {
                awaitNoLag();
                assertEquals(List.of("{oops"), values("dead-orders"));
            }
        }
        assertEquals(List.of("tea", "milk"), charges);
    }

    private AcknowledgeType decide(ConsumerRecord<String, String> order) {
        if (order.value().equals("{oops")) {
            return AcknowledgeType.REJECT;
        }
        if (order.deliveryCount().orElseThrow() == 1) {
            return hasBug ? AcknowledgeType.REJECT : AcknowledgeType.RELEASE;
        }
        return AcknowledgeType.ACCEPT;
    }

    private void releasedRecord() throws Exception {
        var deliveries = new ArrayList<String>();
        var test = new FutureTask<>(() -> {
            control("wait", Map.of("group", "workers"));
            send("orders", "{oops", "tea");
            return control("wait", Map.of("group", "workers", "lag", 0));
        });
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", "workers",
            "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            new Thread(test).start();
            while (!test.isDone()) {
                for (var order : consumer.poll(Duration.ofMillis(50))) {
                    deliveries.add(order.value());
                    consumer.acknowledge(order, decide(order));
                }
            }
        }
        test.get();
        assertEquals(List.of("{oops", "tea", "tea"), deliveries);
    }
}
