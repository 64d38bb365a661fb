package dev.klamm;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.util.Map;

/** A cluster that something else has started. Errors name only the host, because the URL can have a secret. */
final class Attachment implements Host {
    private static final int TIMEOUT_MS = 30_000;

    private final Map<String, Object> ready;

    /** Attaches to the control port at a URL. Null stands for the variable KLAMM_CONTROL. */
    Attachment(URI given, Map<String, String> environment) {
        String text = given != null ? given.toString() : environment.getOrDefault("KLAMM_CONTROL", "");
        if (text.isEmpty()) {
            throw new KlammException("no cluster to attach to: set KLAMM_CONTROL to the URL of its control port");
        }
        String url = (text.contains("://") ? text : "http://" + text).replaceFirst("(/control)?/*$", "");
        if (!url.matches("http://([\\w.-]+|\\[[\\p{XDigit}:.]+])(:\\d{1,5})?(/[\\w-]+)*")) {
            throw new KlammException("the control URL must be such as http://127.0.0.1:9080");
        }
        ready = Json.with(describe(URI.create(url + "/cluster")), "control", url);
    }

    /** Returns what GET /cluster responds. Throws KlammException. */
    static Map<String, Object> describe(URI url) {
        String failure = "cannot attach to " + url.getAuthority() + ": ";
        int status;
        String body;
        try {
            HttpURLConnection connection = (HttpURLConnection) url.toURL().openConnection(Proxy.NO_PROXY);
            connection.setConnectTimeout(TIMEOUT_MS);
            connection.setReadTimeout(TIMEOUT_MS);
            connection.setInstanceFollowRedirects(false);
            connection.setRequestProperty("Connection", "close");
            status = connection.getResponseCode();
            try (InputStream response = status < 400 ? connection.getInputStream() : connection.getErrorStream()) {
                body = response == null ? "" : new String(response.readAllBytes(), UTF_8);
            }
        } catch (IOException | IllegalArgumentException error) {
            throw new KlammException(failure + "no control port responds (" + error + ")", error);
        }
        Map<String, Object> result = body.startsWith("{") ? Json.object(Json.parse(body)) : Map.of();
        if (result.containsKey("bootstrap_servers")) {
            Executable.checkVersion(failure + "its klamm", result);
            return result;
        }
        throw new KlammException(failure + (result.containsKey("error") && status != 404 ? result.get("error")
                : "it is not a control port"));
    }

    @Override
    public Map<String, Object> ready() {
        return ready;
    }

    @Override
    public void stop() {
        // The cluster keeps running.
    }
}
