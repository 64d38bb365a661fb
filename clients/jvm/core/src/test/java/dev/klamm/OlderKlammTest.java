package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;

/** Runs the package with a stand-in for the control port of klamm 0.2. */
@DisabledOnOs(OS.WINDOWS)
class OlderKlammTest {
    private final List<String> causes = new CopyOnWriteArrayList<>();

    private void respond(HttpExchange exchange) throws IOException {
        String body = new String(exchange.getRequestBody().readAllBytes(), UTF_8);
        boolean isRefused = body.matches(".*\"(output|has_ended|is_recorded)\":.*");
        if (!isRefused && body.contains("\"is_cause\":true")) {
            causes.add(body);
        }
        String response = isRefused ? "{\"error\": \"no such argument\"}" : "{\"bootstrap_servers\": \"127.0.0.1:1\"}";
        exchange.sendResponseHeaders(isRefused ? 400 : 200, 0);
        exchange.getResponseBody().write(response.getBytes(UTF_8));
        exchange.close();
    }

    @Test
    void aCrashIsNotedWithoutTheNewArguments() throws IOException {
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        server.createContext("/", this::respond);
        server.start();
        try (Klamm klamm = Klamm.attach(URI.create("http://127.0.0.1:" + server.getAddress().getPort()))) {
            Application crashing = klamm.run(Command.of("sh", "-c", "echo boom; exit 3"));
            String message = assertThrows(ApplicationException.class, crashing::waitFor).getMessage();
            assertTrue(message.contains("older than this package, and cannot hide secrets: upgrade it"), message);
            assertEquals(1, causes.size(), causes::toString);
        } finally {
            server.stop(0);
        }
    }
}
