package dev.klamm.quarkus;

import dev.klamm.Controls;
import java.net.URI;
import org.junit.platform.launcher.LauncherSession;
import org.junit.platform.launcher.LauncherSessionListener;

/**
 * Starts one cluster for a run of JUnit, and names it in the system property kafka.bootstrap.servers, so that Quarkus
 * starts no container. It does nothing if that property or KAFKA_BOOTSTRAP_SERVERS is set. With
 * klamm.start=dev-services, it only stops the cluster that {@link DevServices} has started.
 */
public final class KlammListener implements LauncherSessionListener {
    private boolean isOutermost;

    /** Returns the controls of the cluster. A fault rule ends with its test, which fails if the rule never applied. */
    public static Controls controls() {
        Controls running = RunCluster.running();
        if (running != null) {
            return running;
        }
        String url = System.getProperty(RunCluster.CONTROL); // another class loader may have started the cluster
        if (url == null) {
            throw new IllegalStateException("klamm was not started, as " + RunCluster.SERVERS
                    + " names another cluster, or no test has needed Dev Services for Kafka");
        }
        return Controls.at(URI.create(url));
    }

    @Override
    public void launcherSessionOpened(LauncherSession session) {
        isOutermost = RunCluster.open();
    }

    @Override
    public void launcherSessionClosed(LauncherSession session) {
        if (isOutermost) {
            RunCluster.close();
        }
    }
}
