package dev.klamm.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.klamm.Rule;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

class UnusedRuleTest {
    @EmbeddedKafka
    @TestMethodOrder(MethodOrderer.MethodName.class)
    static class WithoutContext {
        @Test
        void first(EmbeddedKafkaBroker broker) {
            KlammBroker.of(broker).fault(Rule.hold());
        }

        @Test
        void second(EmbeddedKafkaBroker broker) {
            assertEquals(Map.of("hits", 0L, "rules", List.of()), KlammBroker.of(broker).control("clear", Map.of()));
        }
    }

    @EmbeddedKafka
    @SpringJUnitConfig
    static class WithContext {
        @Configuration
        static class Empty {
        }

        @Test
        @DirtiesContext
        void dirty(@Autowired EmbeddedKafkaBroker broker) {
            KlammBroker.of(broker).fault(Rule.hold());
        }
    }

    @Test
    void anUnusedRuleFailsOnlyItsOwnTest() {
        var summary = new SummaryGeneratingListener();
        LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request().selectors(
                DiscoverySelectors.selectClass(WithoutContext.class), DiscoverySelectors.selectClass(WithContext.class))
                .build(), summary);
        assertEquals(List.of("dirty(EmbeddedKafkaBroker)", "first(EmbeddedKafkaBroker)"), summary.getSummary()
                .getFailures().stream().filter(failure -> failure.getException().getMessage().contains("never applied"))
                .map(failure -> failure.getTestIdentifier().getDisplayName()).sorted().toList());
        assertEquals(1, summary.getSummary().getTestsSucceededCount());
    }
}
