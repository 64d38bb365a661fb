import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.*;
import java.util.*;
import java.util.function.BiConsumer;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.server.config.*;
import org.apache.kafka.server.metrics.ClientMetricsConfigs;
import org.apache.kafka.storage.internals.log.LogConfig;

/** The settings of brokers, topics, groups, client metrics and quotas. */
final class Settings {
    private static final BiConsumer<ConfigDef.ConfigKey, ObjectNode> NOTHING = (key, row) -> {};

    static JsonNode table() {
        Map<String, String> modes = DynamicBrokerConfig.dynamicConfigUpdateModes();
        ObjectNode table = Corpus.JSON.createObjectNode();
        table.set("broker", rows(AbstractKafkaConfig.CONFIG_DEF,
                (key, row) -> row.put("dynamicUpdateMode", modes.getOrDefault(key.name, "read-only"))));
        table.set("topic", rows(LogConfig.configDefCopy(), Settings::addBrokerSettings));
        table.set("group", rows(GroupConfig.CONFIG_DEF,
                (key, row) -> GroupConfig.brokerSynonym(key.name).ifPresent(name -> row.put("brokerSynonym", name))));
        table.set("client-metrics", rows(ClientMetricsConfigs.configDef(), NOTHING));
        ObjectNode quotas = table.putObject("quota");
        quotas.set("broker", rows(QuotaConfig.brokerQuotaConfigs(), NOTHING));
        quotas.set("user-and-client", rows(QuotaConfig.userAndClientQuotaConfigs(), NOTHING));
        quotas.set("user-scram-and-quota", rows(QuotaConfig.scramMechanismsPlusUserAndClientQuotaConfigs(), NOTHING));
        quotas.set("ip", rows(QuotaConfig.ipConfigs(), NOTHING));
        ArrayNode dynamic = table.putArray("allDynamicBrokerConfigs");
        new TreeSet<>(DynamicBrokerConfig.ALL_DYNAMIC_CONFIGS).forEach(dynamic::add);
        return table;
    }

    /** The broker's settings that a topic's default comes from. */
    private static void addBrokerSettings(ConfigDef.ConfigKey key, ObjectNode row) {
        String property = ServerTopicConfigSynonyms.TOPIC_CONFIG_SYNONYMS.get(key.name);
        if (property != null) row.put("serverDefaultProperty", property);
        var synonyms = ServerTopicConfigSynonyms.ALL_TOPIC_CONFIG_SYNONYMS.get(key.name);
        if (synonyms == null) return;
        ArrayNode names = row.putArray("brokerSynonyms");
        synonyms.forEach(synonym -> names.add(synonym.name()));
    }

    private static ArrayNode rows(ConfigDef definition, BiConsumer<ConfigDef.ConfigKey, ObjectNode> addMore) {
        ArrayNode rows = Corpus.JSON.createArrayNode();
        for (ConfigDef.ConfigKey key : new TreeMap<>(definition.configKeys()).values()) {
            ObjectNode row = rows.addObject().put("name", key.name).put("type", key.type.name());
            row.put("required", !key.hasDefault());
            if (key.hasDefault()) {
                Object value = key.defaultValue instanceof Password password ? password.value() : key.defaultValue;
                row.set("default", typed(value));
                boolean isPassword = key.defaultValue instanceof Password;
                row.put("default_string", isPassword ? (String) value : ConfigDef.convertToString(value, key.type));
            }
            row.put("importance", key.importance.name());
            if (key.validator != null) addValidator(row, key.validator);
            if (key.internalConfig) row.put("internal", true);
            addMore.accept(key, row);
        }
        return rows;
    }

    private static JsonNode typed(Object value) {
        if (value instanceof Class<?> type) return TextNode.valueOf(type.getName());
        boolean isPlain = value == null || value instanceof Number || value instanceof Boolean || value instanceof List;
        return isPlain ? Corpus.JSON.valueToTree(value) : TextNode.valueOf(value.toString());
    }

    private static void addValidator(ObjectNode row, ConfigDef.Validator validator) {
        String name = validator.getClass().getSimpleName().replaceAll("\\$\\$Lambda.*", "custom");
        String words = validator.toString();
        boolean hasWords = !words.startsWith(validator.getClass().getName() + "@") && !words.contains("$$Lambda");
        if (!words.isBlank()) row.put("validValues", hasWords ? words : name);
        row.put("validator", name);
    }
}
