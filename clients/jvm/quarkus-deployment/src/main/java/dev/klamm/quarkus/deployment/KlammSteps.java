package dev.klamm.quarkus.deployment;

import dev.klamm.quarkus.DevServices;
import io.quarkus.bootstrap.classloading.QuarkusClassLoader;
import io.quarkus.deployment.IsTest;
import io.quarkus.deployment.annotations.BuildStep;
import io.quarkus.deployment.annotations.Consume;
import io.quarkus.deployment.annotations.Produce;
import io.quarkus.deployment.builditem.DevServicesLauncherConfigResultBuildItem;
import io.quarkus.deployment.builditem.DevServicesResultBuildItem;
import io.quarkus.deployment.builditem.DevServicesSharedNetworkBuildItem;
import io.quarkus.deployment.builditem.ServiceStartBuildItem;
import java.util.HashMap;
import java.util.Map;
import java.util.regex.Pattern;
import org.eclipse.microprofile.config.Config;
import org.eclipse.microprofile.config.ConfigProvider;
import org.eclipse.microprofile.config.ConfigValue;

/** The build steps that offer klamm's cluster as a Dev Service, to test resources and to integration tests. */
public class KlammSteps {
    private static final Pattern RELEVANT = Pattern.compile(
            "kafka\\.bootstrap\\.servers|quarkus\\.devservices\\.enabled"
            + "|quarkus\\.kafka\\.devservices\\..*|mp\\.messaging\\.connector\\.smallrye-kafka\\..*registry\\.url");

    /** Quarkus's steps for Kafka and Apicurio consume the item in {@code @Produce}, so this step runs before them. */
    @BuildStep(onlyIf = IsTest.class)
    @Produce(DevServicesSharedNetworkBuildItem.class)
    public DevServicesResultBuildItem provide() throws ReflectiveOperationException {
        DevServices.withdraw();
        Map<String, String> properties = DevServices.provide(settings(),
                has("io.confluent.kafka.serializers.AbstractKafkaSchemaSerDe"),
                has("io.apicurio.registry.resolver.SchemaResolver"));
        return properties.isEmpty() ? null : resultOf(properties);
    }

    /** Older releases of Quarkus lack the builder, and newer ones lack the constructor. */
    private static DevServicesResultBuildItem resultOf(Map<String, String> properties)
            throws ReflectiveOperationException {
        try {
            return DevServicesResultBuildItem.discovered().feature("klamm").config(properties).build();
        } catch (NoSuchMethodError older) {
            return DevServicesResultBuildItem.class.getConstructor(String.class, String.class, Map.class)
                    .newInstance("klamm", null, properties);
        }
    }

    /** Runs when all Dev Services have decided whether to start. */
    @BuildStep(onlyIf = IsTest.class)
    @Consume(DevServicesLauncherConfigResultBuildItem.class)
    @Produce(ServiceStartBuildItem.class)
    public void withdraw() {
        DevServices.withdraw();
    }

    private static boolean has(String className) {
        return QuarkusClassLoader.isClassPresentAtRuntime(className);
    }

    /** Returns the relevant settings that the user has made. Quarkus's defaults have a negative ordinal. */
    private static Map<String, String> settings() {
        Config config = ConfigProvider.getConfig();
        Map<String, String> settings = new HashMap<>();
        for (String name : config.getPropertyNames()) {
            ConfigValue value = RELEVANT.matcher(name).matches() ? config.getConfigValue(name) : null;
            if (value != null && value.getValue() != null && !value.getValue().isEmpty()
                    && value.getSourceOrdinal() >= 0) {
                settings.put(name, value.getValue());
            }
        }
        return settings;
    }
}
