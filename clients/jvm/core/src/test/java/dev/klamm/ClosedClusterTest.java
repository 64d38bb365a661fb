package dev.klamm;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.klamm.ClusterScope.Outcome;
import java.util.List;
import org.apache.kafka.clients.admin.Admin;
import org.junit.jupiter.api.Test;

/** A test's scope and its rules' handles can outlive their cluster. */
class ClosedClusterTest {
    @Test
    void theRulesOfAClosedAttachmentCountAsChecked() {
        ClusterScope test;
        try (Klamm owner = Klamm.start(); Klamm attached = Klamm.attach(owner.controlUrl())) {
            attached.fault(Rule.count().optional());
            test = attached.scope();
        }
        assertEquals(List.of(), test.end(Outcome.PASSED, false, false).warnings());
    }

    @Test
    void aHandleEndsQuietlyAndHasNoStaleHits() throws Exception {
        try (Klamm owner = Klamm.start()) {
            for (Klamm klamm : List.of(Klamm.attach(owner.controlUrl()), owner)) {
                Fault cleared = klamm.fault(Rule.count().optional());
                Fault open = klamm.fault(Rule.count().api("ApiVersions").times(1));
                cleared.clear();
                assertEquals(0, open.hits());
                try (Admin admin = Admin.create(klamm.clientProperties())) {
                    admin.describeCluster().clusterId().get();
                }
                klamm.close();
                assertEquals(0, cleared.hits());
                assertEquals(1, open.hits());
                assertDoesNotThrow(open::clear);
                assertDoesNotThrow(open::close);
            }
        }
    }
}
