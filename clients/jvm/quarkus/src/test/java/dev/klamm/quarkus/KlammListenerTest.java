package dev.klamm.quarkus;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.klamm.ControlException;
import dev.klamm.Klamm;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.platform.launcher.core.LauncherFactory;

class KlammListenerTest {
    @Test
    void theRunHasOneCluster() {
        LauncherFactory.openSession().close(); // a second session neither starts nor stops one
        assertEquals(List.of(System.getProperty("kafka.bootstrap.servers")),
                Klamm.running().stream().map(Klamm::bootstrapServers).toList());
        assertEquals(List.of(), KlammListener.controls().records("orders", 2));
        assertEquals(List.of(), KlammListener.controls().decodedRecords("payments"));
        assertThrows(ControlException.class, () -> KlammListener.controls().records("orders", 3));
    }
}
