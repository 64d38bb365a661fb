package dev.klamm.spring;

import dev.klamm.Klamm;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.listener.AbstractMessageListenerContainer;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.util.ClassUtils;

/**
 * Gives a test's listener containers a short heartbeat interval if they use klamm and the application sets none. A
 * classic member notices a reset only at its next heartbeat, which by default can take 3 s.
 *
 * <p>A default property would not do: Kafka's consumer refuses the setting with {@code group.protocol=consumer}, which
 * a single listener can choose. Only a container knows all its settings.
 */
public final class ShortHeartbeats implements ContextCustomizerFactory {
    private static final String INTERVAL = "heartbeat.interval.ms";
    /** The consumer checks whether a heartbeat is due every 100 ms, its retry backoff, so less would gain little. */
    private static final String INTERVAL_MS = "100";
    private static final String REGISTRY = "org.springframework.kafka.config.KafkaListenerEndpointRegistry";
    private static final Pattern ADDRESS = Pattern.compile("[^\\s,/\\[]+:\\d+");

    @Override
    public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> found) {
        return ClassUtils.isPresent(REGISTRY, ShortHeartbeats.class.getClassLoader()) ? new Customizer() : null;
    }

    /** A record, because Spring shares a context only between tests whose customizers are equal. */
    private record Customizer() implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
            context.getBeanFactory().registerSingleton(ShortHeartbeats.class.getName(), new BeforeContainers(context));
        }
    }

    /** Runs when the containers exist, and before they start. It never counts as running, so it needs no stop. */
    private record BeforeContainers(ListableBeanFactory beans) implements SmartLifecycle {
        @Override
        public int getPhase() {
            return Integer.MIN_VALUE;
        }

        @Override
        public void start() {
            if (Klamm.running().isEmpty()) {
                return;
            }
            beans.getBeansOfType(KafkaListenerEndpointRegistry.class, false, false).values()
                    .forEach(registry -> registry.getListenerContainers().forEach(BeforeContainers::shorten));
            beans.getBeansOfType(AbstractMessageListenerContainer.class, false, false).values()
                    .forEach(BeforeContainers::shorten);
        }

        @Override
        public void stop() {
        }

        @Override
        public boolean isRunning() {
            return false;
        }

        private static void shorten(Object any) {
            if (!(any instanceof AbstractMessageListenerContainer<?, ?> container)
                    || !(new DirectFieldAccessor(container).getPropertyValue("consumerFactory")
                            instanceof DefaultKafkaConsumerFactory<?, ?> factory)) {
                return;
            }
            Properties own = container.getContainerProperties().getKafkaConsumerProperties();
            Map<Object, Object> settings = new HashMap<>(factory.getConfigurationProperties());
            own.stringPropertyNames().forEach(name -> settings.put(name, own.getProperty(name)));
            settings.putAll(own);
            boolean isClassic = !"consumer".equalsIgnoreCase(String.valueOf(settings.get("group.protocol")).strip());
            if (isClassic && !settings.containsKey(INTERVAL) && isKlamm(settings.get("bootstrap.servers"))) {
                Properties changed = (Properties) own.clone(); // containers can share them
                changed.setProperty(INTERVAL, INTERVAL_MS);
                container.getContainerProperties().setKafkaConsumerProperties(changed);
            }
        }

        private static boolean isKlamm(Object servers) {
            List<String> addresses = addresses(String.valueOf(servers));
            return Klamm.running().stream().flatMap(cluster -> addresses(cluster.bootstrapServers()).stream())
                    .anyMatch(addresses::contains);
        }

        /** Finds each "host:port" in a string or a printed list. An application may write the host as "localhost". */
        private static List<String> addresses(String servers) {
            String numeric = servers.replace("localhost", "127.0.0.1");
            return ADDRESS.matcher(numeric).results().map(MatchResult::group).toList();
        }
    }
}
