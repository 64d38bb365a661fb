package dev.klamm;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.klamm.junit.KlammExtension;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;

/** The checks that hold for a time, or that wait for replicas, can fail. */
class TimedChecksTest {
    private static final Duration PATIENT = Duration.ofMinutes(1);

    @RegisterExtension
    static KlammExtension klamm = new KlammExtension(new Options().brokers(2).topics("empty"));

    @Test
    void aHeldCheckSeesALateRecord() {
        klamm.within(Duration.ofMillis(500)).checkMaxRecords("empty", 0, Duration.ofMillis(600));
        var late = CompletableFuture.runAsync(() -> klamm.produce("empty", "late"),
                CompletableFuture.delayedExecutor(200, TimeUnit.MILLISECONDS));
        Executable held = () -> klamm.checkMaxRecords("empty", 0, Duration.ofMinutes(2));
        assertEquals(409, assertThrows(ControlException.class, held, "wait.during").status());
        late.join();
    }

    @Test
    void aLongDurationIsNotTakenForMilliseconds() {
        Duration longTime = Duration.ofMinutes(50);
        assertEquals("", StandardError.printedBy(() -> {
            klamm.within(longTime).advance(longTime);
            klamm.within(longTime).advance(Duration.ofNanos(1));
        }));
    }

    @Test
    void theWaitForReplicasCanFail() {
        klamm.within(PATIENT).createTopic("copied", 1, 2, Map.of());
        klamm.within(PATIENT).awaitInSync("copied");
        klamm.node(2, Controls.NodeAction.PAUSE, false);
        Executable wait = () -> klamm.within(Duration.ofMillis(100)).awaitInSync();
        assertEquals(408, assertThrows(ControlException.class, wait, "wait.in_sync").status());
    }
}
