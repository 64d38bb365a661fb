package dev.klamm;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.klamm.ClusterScope.Outcome;
import java.util.List;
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
}
