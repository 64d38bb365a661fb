package dev.klamm.junit;

import dev.klamm.Warnings;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.BeforeTestExecutionCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.opentest4j.TestAbortedException;

/**
 * Fails a test for an unused fault rule or an unnoticed crash on a cluster that has no {@link KlammExtension}, such as
 * that of Spring or Quarkus. {@link CheckListener} registers this extension for all tests. If it cannot, it prints a
 * warning for such a test, and you add {@code @ExtendWith(CheckExtension.class)}.
 */
public final class CheckExtension implements BeforeEachCallback, BeforeTestExecutionCallback,
        AfterTestExecutionCallback, AfterEachCallback, AfterAllCallback {
    @Override
    public void beforeEach(ExtensionContext context) {
        RunningTests.ALL.begin(context.getUniqueId());
        RunningTests.ALL.find(context.getUniqueId()).ifPresent(test -> {
            test.isSettingUp = () -> context.getExecutionException().isEmpty();
            test.hasThrown = () -> context.getExecutionException().isPresent();
            test.warnings = Warnings.begin();
        });
    }

    @Override
    public void beforeTestExecution(ExtensionContext context) {
        RunningTests.ALL.find(context.getUniqueId()).ifPresent(test -> test.isSettingUp = () -> false);
    }

    @Override
    public void afterTestExecution(ExtensionContext context) {
        RunningTests.ALL.find(context.getUniqueId()).ifPresent(test -> test.isOver = true);
    }

    @Override
    public void afterEach(ExtensionContext context) {
        boolean hasPassed = context.getExecutionException().isEmpty();
        // A failed test takes a crash too, which may be its cause, so that the next test does not fail for it.
        boolean canFail = context.getExecutionException().filter(TestAbortedException.class::isInstance).isEmpty();
        RunningTests.ALL.end(context.getUniqueId(), canFail).ifPresent(test -> {
            if (hasPassed) {
                test.throwFailures();
            } else if (canFail) {
                test.failures.forEach(context.getExecutionException().orElseThrow()::addSuppressed);
            }
        });
    }

    /** Fails the class for the warnings that have followed its last test. */
    @Override
    public void afterAll(ExtensionContext context) {
        Warnings.begin().end().ifPresent(warned -> {
            throw warned;
        });
    }
}
