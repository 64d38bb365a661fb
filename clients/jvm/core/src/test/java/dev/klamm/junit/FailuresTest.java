package dev.klamm.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.klamm.Application;
import dev.klamm.Command;
import dev.klamm.ControlException;
import dev.klamm.Controls;
import dev.klamm.Controls.GroupType;
import dev.klamm.Controls.NodeAction;
import dev.klamm.Klamm;
import dev.klamm.Options;
import dev.klamm.Position;
import dev.klamm.Service;
import java.io.IOException;
import java.net.Socket;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;

@ExtendWith(CheckExtension.class)
class FailuresTest {
    private static final Duration PATIENT = Duration.ofMinutes(1);

    @RegisterExtension
    static KlammExtension klamm = new KlammExtension(new Options().brokers(3).secure("tls"));
    /** The same cluster without the extension, as with Spring. */
    static Klamm attached;

    @BeforeAll
    static void pauseForTheClass() {
        attached = Klamm.attach(klamm.controlUrl());
        assertEquals(new Controls.NodeState(3, true, "paused", false, null, null),
                klamm.within(PATIENT).node(3, NodeAction.PAUSE, false));
    }

    @AfterAll
    static void onlyTheFailureOfTheClassIsLeft() {
        assertEquals(new Controls.Recovered(List.of(3), false), klamm.within(PATIENT).recover());
        attached.close();
    }

    @Test
    void theFailuresOfATestEndWithIt() {
        attached.within(PATIENT).rotateCertificates(true);
        assertEquals("isolated", klamm.within(PATIENT).node(2, NodeAction.ISOLATE, false).state());
    }

    @Test
    void theAddressesFollowARelocation() throws IOException {
        try (Klamm own = Klamm.start(new Options().topics("jobs").groups("workers:share"))) {
            String before = own.bootstrapServers();
            own.within(PATIENT).control("node", Map.of("id", 1, "do", "relocate"));
            String after = own.bootstrapServers();
            assertNotEquals(before, after);
            assertEquals(after, own.nodes().get(0).address());
            assertEquals(after, own.clientProperties().get("bootstrap.servers"));
            new Socket(after.split(":")[0], Integer.parseInt(after.split(":")[1])).close();
            assertEquals(409, assertThrows(ControlException.class,
                    () -> own.seek("workers", "jobs", Position.EARLIEST, GroupType.CLASSIC)).status());
        }
    }

    @Test
    @DisabledOnOs(OS.WINDOWS)
    void eachStartOfACommandGetsAddressesThatWork() {
        try (Klamm own = Klamm.start(new Options().brokers(2).service(Service.REGISTRY))) {
            Application application = own.run(
                    Command.of("sh", "-c", "echo {bootstrap_servers} $KAFKA_BOOTSTRAP_SERVERS $SCHEMA_REGISTRY_URL"));
            application.waitFor(PATIENT);
            own.within(PATIENT).node(2, NodeAction.RELOCATE);
            own.within(PATIENT).node(1, NodeAction.PAUSE, false);
            application.restart();
            application.waitFor(PATIENT);
            List<String> words = List.of(application.output().strip().split(" "));
            assertEquals(List.of(own.bootstrapServers(), own.bootstrapServers()), words.subList(0, 2));
            assertNotEquals(own.url(Service.REGISTRY), words.get(2));
        }
    }
}
