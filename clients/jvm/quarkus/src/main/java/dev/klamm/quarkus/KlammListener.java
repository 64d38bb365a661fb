package dev.klamm.quarkus;

import dev.klamm.Controls;
import dev.klamm.Klamm;
import dev.klamm.Options;
import dev.klamm.Service;
import java.net.URI;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import org.junit.platform.launcher.LauncherSession;
import org.junit.platform.launcher.LauncherSessionListener;

/**
 * Starts one cluster for a run of JUnit, and names it in the system property kafka.bootstrap.servers, so that Quarkus
 * starts no container. It does nothing if that property or KAFKA_BOOTSTRAP_SERVERS is set.
 */
public final class KlammListener implements LauncherSessionListener {
    private static final String SERVERS = "kafka.bootstrap.servers";
    private static final String CONTROL = "klamm.control";
    private static final String SETTING = "klamm.setting.";

    private final Map<String, String> published = new HashMap<>();
    private Klamm klamm;

    /** The controls of the cluster. Quarkus loads tests with its own class loader, so a property has their URL. */
    public static Controls controls() {
        String url = System.getProperty(CONTROL);
        if (url == null) {
            throw new IllegalStateException("klamm was not started, as " + SERVERS + " names another cluster");
        }
        return Controls.at(URI.create(url));
    }

    @Override
    public void launcherSessionOpened(LauncherSession session) {
        if (System.getProperty(SERVERS) != null || System.getenv("KAFKA_BOOTSTRAP_SERVERS") != null) {
            return;
        }
        boolean hasRegistry = Boolean.getBoolean("klamm.registry");
        klamm = Klamm.start(hasRegistry ? options().service(Service.REGISTRY) : options());
        published.put(SERVERS, klamm.bootstrapServers());
        published.put(CONTROL, klamm.controlUrl().toString());
        if (hasRegistry) {
            published.put("mp.messaging.connector.smallrye-kafka.schema.registry.url", klamm.url(Service.REGISTRY));
        }
        published.forEach(System::setProperty);
    }

    @Override
    public void launcherSessionClosed(LauncherSession session) {
        if (klamm != null) {
            published.keySet().forEach(System::clearProperty);
            klamm.close();
            klamm = null;
        }
    }

    private static Options options() {
        Options options = new Options();
        for (String name : System.getProperties().stringPropertyNames()) {
            String value = System.getProperty(name);
            options = switch (name) {
                case "klamm.brokers" -> options.brokers(Integer.parseInt(value.strip()));
                case "klamm.topics" -> options.topics(value.strip().split("\\s*,\\s*"));
                case "klamm.seed" -> options.seed(Path.of(value));
                default -> name.startsWith(SETTING)
                        ? options.setting(name.substring(SETTING.length()), value) : options;
            };
        }
        return options;
    }
}
