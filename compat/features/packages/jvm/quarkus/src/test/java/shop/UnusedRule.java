package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.klamm.Rule;
import dev.klamm.quarkus.KlammListener;
import io.quarkus.test.junit.QuarkusTest;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;

/** The first test fails on purpose, so Maven runs this class only by its name. */
@QuarkusTest
@TestMethodOrder(MethodOrderer.MethodName.class)
class UnusedRule {
    @Test
    void first() {
        KlammListener.controls().fault(Rule.hold().topic("ordres"));
    }

    @Test
    void second() {
        assertEquals(Map.of("hits", 0L, "rules", List.of()), KlammListener.controls().control("clear", Map.of()));
    }
}
