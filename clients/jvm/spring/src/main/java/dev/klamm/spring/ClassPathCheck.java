package dev.klamm.spring;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.platform.launcher.LauncherSession;
import org.junit.platform.launcher.LauncherSessionListener;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestPlan;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;

/**
 * Warns before the first test if the class path keeps klamm from replacing Spring's broker. It looks up Spring's
 * classes by name, because it must work with versions that the rest of this artifact does not support.
 */
public final class ClassPathCheck {
    /** Runs the check before JUnit looks for tests, which a wrong class path can keep it from finding. */
    public static final class AtSession implements LauncherSessionListener {
        @Override
        public void launcherSessionOpened(LauncherSession session) {
            runOnce();
        }
    }

    /** Runs the check with a launcher that has no sessions, such as that of Spring Boot 2's Surefire. */
    public static final class AtPlan implements TestExecutionListener {
        @Override
        public void testPlanExecutionStarted(TestPlan plan) {
            runOnce();
        }
    }

    /** Runs the check without JUnit's launcher, as with JUnit 4 and TestNG. It customizes nothing. */
    public static final class AtContext implements ContextCustomizerFactory {
        @Override
        public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> found) {
            runOnce();
            return null;
        }
    }

    private static final AtomicBoolean HAS_RUN = new AtomicBoolean();
    private static final String TEST_PACKAGE = "org.springframework.kafka.test.";

    private ClassPathCheck() {
    }

    private static void runOnce() {
        if (!HAS_RUN.getAndSet(true)) {
            problem().ifPresent(Warnings::printLoudly);
        }
    }

    private static Optional<String> problem() {
        Optional<Class<?>> broker = find(TEST_PACKAGE + "EmbeddedKafkaBroker");
        if (broker.isEmpty()) {
            return Optional.of("spring-kafka-test is not on the class path. klamm-spring needs it: do not exclude it.");
        }
        String test = release(broker.get());
        String main = find("org.springframework.kafka.KafkaException").map(ClassPathCheck::release).orElse("");
        if (!broker.get().isInterface() || main.matches("[12]\\..*|3\\.0")) {
            return Optional.of("klamm-spring needs Spring for Apache Kafka 3.1 (Spring Boot 3.2) or later, but this "
                    + "project has " + (main.isEmpty() ? test : main) + ". Upgrade, or go back to spring-kafka-test "
                    + "and start klamm with dev.klamm.junit.KlammExtension.");
        }
        if (find(TEST_PACKAGE + "EmbeddedKafkaKraftBroker").filter(KlammBroker.class::isAssignableFrom).isEmpty()) {
            return Optional.of("@EmbeddedKafka starts Apache Kafka, NOT klamm, because spring-kafka-test precedes "
                    + "klamm-spring on the class path. Declare klamm-spring before spring-kafka-test, and before any "
                    + "dependency that includes it, such as spring-boot-starter-kafka-test.");
        }
        if (!main.isEmpty() && !test.isEmpty() && isHarmful(main, test)) {
            return Optional.of("this project has spring-kafka " + main + ", but spring-kafka-test " + test
                    + ", so the tests may use other Kafka or Spring libraries than the application. Declare "
                    + "spring-kafka-test after klamm-spring, with the version of spring-kafka.");
        }
        return Optional.empty();
    }

    /** Releases of one major version work together, but Gradle upgrades kafka-clients for a newer test library. */
    private static boolean isHarmful(String main, String test) {
        boolean isGradle = System.getProperty("org.gradle.test.worker") != null;
        return main.charAt(0) != test.charAt(0) || isGradle && test.compareTo(main) > 0;
    }

    private static Optional<Class<?>> find(String name) {
        try {
            return Optional.of(Class.forName(name, false, ClassPathCheck.class.getClassLoader()));
        } catch (ClassNotFoundException | LinkageError missing) {
            return Optional.empty();
        }
    }

    /** Returns the release of a class's jar, such as "3.3", or "" if it is unknown. */
    private static String release(Class<?> type) {
        String version = type.getPackage().getImplementationVersion();
        return version == null ? "" : version.replaceFirst("^(\\d+\\.\\d+).*", "$1");
    }
}
