package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;

@DisabledOnOs(OS.WINDOWS)
class StartTest {
    @TempDir
    Path folder;

    private static void assertFails(String part, Runnable start) {
        String message = assertThrows(KlammException.class, start::run).getMessage();
        assertTrue(message.contains(part), message);
        assertEquals(List.of(), ProcessHandle.current().children().toList());
    }

    @Test
    void allOptionsHaveTheNamesOfTheServer() {
        Options all = new Options().brokers(2).controllers(1).topics("a").seed(folder).setting("a", 1).memory()
                .configFile(folder).profile("invalid").dataDir(folder).host("localhost").port(0).secure("tls")
                .secureDir(folder).consoleRemote().httpOrigins("a").httpHosts("a").allow("a").releaseVersion("4.0")
                .feature("a", 1).apiVersions("4.0").faults("a").control("0");
        Options withServices = Stream.of(Service.values()).reduce(all, Options::service, (one, other) -> other);
        assertFails("profile: 'invalid'", () -> Klamm.start(withServices)); // names and types are checked first
    }

    @Test
    void aProtectedClusterHasPropertiesForClients() throws Exception {
        Klamm klamm = Klamm.start(new Options().secure("tls,scram").topics("a").topics("b"));
        try (klamm; var producer = new KafkaProducer<>(
                klamm.clientProperties(), new StringSerializer(), new StringSerializer())) {
            assertEquals("SASL_SSL", klamm.clientProperties().get("security.protocol"));
            producer.send(new ProducerRecord<>("b", "Käse")).get();
            assertEquals("Käse", klamm.records("b").get(0).valueText());
            assertEquals(List.of(), klamm.records("a"));
            assertTrue(klamm.expireSessions("*") > 0);
            klamm.run(Command.of("sleep", "300")); // it ends with the cluster
            assertThrows(IllegalStateException.class, () -> klamm.url(Service.REST));
        }
        assertEquals(List.of(), ProcessHandle.current().children().toList());
        assertThrows(IllegalStateException.class, klamm::bootstrapServers);
    }

    @Test
    void aProgramThatIsNotKlammIsExplained() {
        List<String> other = List.of("sh", "-c", "echo unknown command $0 >&2; exit 2");
        String message = "it must be klamm " + Executable.version() + ". It printed: unknown command embed";
        assertFails(message, () -> new Child(other, new Options()));
        assertFails(message, () -> SharedProcess.start(other, new Options(), Map.of()));
    }

    @Test
    void anotherVersionIsRefused() throws IOException {
        assertRefused("\"version\": \"0.1.10\", ", "has version 0.1.10");
        assertRefused("\"version\": \"99.0.0\", ", "has version 99.0.0");
        assertRefused("", "does not report its version");
    }

    private static void assertRefused(String field, String fact) throws IOException {
        String line = "{" + field + "\"bootstrap_servers\": \"127.0.0.1:1\"}";
        String message = fact + ", but this package needs klamm " + Executable.version() + ": install that version";
        List<String> other = List.of("sh", "-c", "echo '" + line + "'; while read line; do :; done");
        assertFails(message, () -> new Child(other, new Options()));
        assertFails(message, () -> SharedProcess.start(other, new Options(), Map.of()));
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        server.createContext("/", exchange -> {
            exchange.sendResponseHeaders(200, line.length());
            exchange.getResponseBody().write(line.getBytes(UTF_8));
            exchange.close();
        });
        server.start();
        try {
            assertFails(message, () -> Klamm.attach(URI.create("http://127.0.0.1:" + server.getAddress().getPort())));
        } finally {
            server.stop(0);
        }
    }

    @Test
    void aFailedConnectionIsAmongTheErrors() throws IOException {
        try (Klamm klamm = Klamm.start()) {
            String[] address = klamm.bootstrapServers().split(":");
            try (Socket socket = new Socket(address[0], Integer.parseInt(address[1]))) {
                socket.getOutputStream().write("GET / HTTP/1.1\r\n\r\n".getBytes(UTF_8));
                socket.getInputStream().readAllBytes();
            }
            List<Report.ClientError> errors = klamm.reportDetails(Instant.EPOCH).errors();
            assertEquals(List.of("connection"), errors.stream().map(Report.ClientError::api).toList());
        }
    }

    @Test
    void aStartHasATimeout() {
        Options impatient = new Options().startTimeout(Duration.ofMillis(50));
        assertFails("within 0.05 s", () -> new Child(List.of("sh", "-c", "read one; read two"), impatient));
    }

    @Test
    void aLongerStartTimeoutAllowsALongerStop() {
        List<String> echo = List.of("sh", "-c", """
                [ $1 ] && echo '{"version": "VERSION"}'
                read line
                limit=$(echo "$line" | grep -o 'KLAMM_STOP_TIMEOUT_MS":"[0-9]*' | tr -dc 0-9)
                printf '{"version": "VERSION", "id": 1, "error": "%s ms"}\\n' "${limit:-$KLAMM_STOP_TIMEOUT_MS}"
                """.replace("VERSION", Executable.version()));
        Options patient = new Options().startTimeout(Duration.ofSeconds(90)).brokers(1);
        assertFails("30000 ms", () -> new Child(echo, new Options()));
        assertFails("90000 ms", () -> new Child(echo, patient));
        assertFails("90000 ms", () -> SharedProcess.start(echo, patient, Map.of()));
    }

    @Test
    void theVariableComesBeforeThePath() throws IOException {
        assertFails("install klamm with pip", () -> Executable.command(Map.of("PATH", "" + folder)));
        Path program = Files.createFile(folder.resolve("klamm"));
        program.toFile().setExecutable(true);
        assertEquals(List.of("" + program), Executable.command(Map.of("PATH", "/absent:" + folder)));
        assertFails("KLAMM_EXECUTABLE names /absent",
                () -> Executable.command(Map.of("PATH", "" + folder, "KLAMM_EXECUTABLE", "/absent")));
    }
}
