package dev.klamm.junit;

import dev.klamm.Warnings;
import java.util.ServiceConfigurationError;
import java.util.ServiceLoader;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.support.descriptor.ClassSource;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;

/**
 * Registers {@link CheckExtension} for all tests. JUnit finds this listener by itself.
 *
 * <p>A listener cannot fail a test, and JUnit detects extensions only on request. So this makes that request, for
 * klamm's extension alone. Where the extension does not run, as with JUnit 4, this removes a test's rules and warns.
 */
public final class CheckListener implements TestExecutionListener {
    private static final String ENABLED = "junit.jupiter.extensions.autodetection.enabled";
    private static final String INCLUDE = "junit.jupiter.extensions.autodetection.include";
    /** Classes are named by strings here, because a project may lack JUnit Jupiter. */
    private static final String EXTENSION = "dev.klamm.junit.CheckExtension";
    private static final String API = "org.junit.jupiter.api.extension.";

    private boolean hasEnabled;

    @Override
    public void testPlanExecutionStarted(TestPlan plan) {
        hasEnabled = canEnable(plan);
        if (hasEnabled) {
            System.setProperty(ENABLED, "true");
            System.setProperty(INCLUDE, EXTENSION);
        }
    }

    /** Returns whether the project has made no choice, and the detection would find no other extension. */
    private static boolean canEnable(TestPlan plan) {
        try {
            if (plan.getConfigurationParameters().get(ENABLED).isPresent()
                    || plan.getConfigurationParameters().get(INCLUDE).isPresent()) {
                return false;
            }
            long others = ServiceLoader.load(Class.forName(API + "Extension")).stream()
                    .filter(provider -> !provider.type().getName().equals(EXTENSION)).count();
            if (others > 0) {
                Class.forName(API + "PreInterruptCallback"); // JUnit 5.12 has added this class together with INCLUDE
            }
            return true;
        } catch (ClassNotFoundException | LinkageError | ServiceConfigurationError unavailable) {
            return false;
        }
    }

    @Override
    public void testPlanExecutionFinished(TestPlan plan) {
        if (hasEnabled) {
            System.clearProperty(ENABLED);
            System.clearProperty(INCLUDE);
        }
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (isClass(test)) {
            RunningTests.ALL.beginClass(test.getUniqueId());
        }
        if (test.isTest() && !test.getUniqueId().contains("/[dynamic-test:")) { // those belong to their factory
            RunningTests.ALL.begin(test.getUniqueId());
        }
    }

    private static boolean isClass(TestIdentifier test) {
        return test.getSource().filter(ClassSource.class::isInstance).isPresent();
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        if (isClass(test)) {
            RunningTests.ALL.endClass(test.getUniqueId());
        }
        boolean hasPassed = result.getStatus() == TestExecutionResult.Status.SUCCESSFUL;
        RunningTests.ALL.find(test.getUniqueId()).ifPresent(running -> running.hasThrown = () -> !hasPassed);
        RunningTests.ALL.end(test.getUniqueId(), false).filter(ended -> hasPassed)
                .ifPresent(ended -> ended.failures.forEach(failure -> Warnings.warn(
                        test.getDisplayName() + " has passed, but " + failure.getMessage() + ". To fail such a test, "
                        + "use try-with-resources for the rule, or add @ExtendWith(" + EXTENSION + ".class).")));
    }
}
