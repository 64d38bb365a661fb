package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.klamm.Klamm;
import org.junit.jupiter.api.Test;

/** Run this class alone: Quarkus prepares its applications before the first test. */
class PlainTest {
    @Test
    void aClusterRunsUnlessItWaitsForDevServices() {
        assertEquals(System.getProperty("klamm.start") == null ? 1 : 0, Klamm.running().size());
    }
}
