import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.*;
import java.util.*;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.message.ApiMessageType.ListenerType;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.utils.*;
import org.apache.kafka.common.utils.internals.*; // AppInfoParser, since 4.4

/** The schemas of all messages, without prose, and the tables of API keys and errors. */
final class Tables {
    private static final List<String> RANGES = List.of("nullableVersions", "taggedVersions", "flexibleVersions");
    private static final List<String> FLAGS = List.of("ignorable", "mapKey", "zeroCopy");

    static JsonNode schemas(Collection<MessageType> messages) {
        ObjectNode table = Corpus.JSON.createObjectNode().put("kafka_version", AppInfoParser.getVersion());
        ArrayNode rows = table.putArray("messages");
        for (MessageType message : messages) {
            JsonNode schema = message.schema;
            ObjectNode row = rows.addObject().put("name", message.name).put("type", message.type);
            row.put("module", message.jar);
            if (message.apiKey != null) row.put("apiKey", message.apiKey);
            if (schema.has("listeners")) row.set("listeners", schema.get("listeners"));
            row.put("validVersions", schema.get("validVersions").asText());
            JsonNode deprecated = schema.get("deprecatedVersions");
            if (deprecated != null) row.put("deprecatedVersions", deprecated.asText());
            row.put("flexibleVersions", schema.path("flexibleVersions").asText("none"));
            if (message.isLatestUnstable) row.put("latestVersionUnstable", true);
            row.put("hasVectors", message.hasVersions());
            row.set("fields", fields(schema.path("fields")));
            if (schema.has("commonStructs")) {
                ArrayNode structs = row.putArray("commonStructs");
                for (JsonNode struct : schema.get("commonStructs")) {
                    ObjectNode shared = structs.addObject().put("name", struct.get("name").asText());
                    shared.put("versions", struct.get("versions").asText()).set("fields", fields(struct.get("fields")));
                }
            }
        }
        return table;
    }

    private static ArrayNode fields(JsonNode schemas) {
        ArrayNode rows = Corpus.JSON.createArrayNode();
        for (JsonNode field : schemas) {
            ObjectNode row = rows.addObject();
            row.put("name", field.get("name").asText()).put("type", field.get("type").asText());
            row.put("versions", field.get(field.has("versions") ? "versions" : "taggedVersions").asText());
            for (String name : RANGES) if (field.has(name)) row.put(name, field.get(name).asText());
            if (field.has("tag")) row.put("tag", field.get("tag").asInt());
            // The generator takes a null for no default.
            if (field.hasNonNull("default")) row.put("default", field.get("default").asText());
            for (String name : FLAGS) if (field.has(name)) row.put(name, field.get(name).asBoolean());
            if (field.has("entityType")) row.put("entityType", field.get("entityType").asText());
            if (field.has("fields")) row.set("fields", fields(field.get("fields")));
        }
        return rows;
    }

    static JsonNode errors() {
        ArrayNode rows = Corpus.JSON.createArrayNode();
        for (Errors error : Errors.values()) {
            ApiException exception = error.exception();
            ObjectNode row = rows.addObject().put("name", error.name()).put("code", error.code());
            row.put("retriable", exception instanceof RetriableException);
            row.put("invalidMetadata", exception instanceof InvalidMetadataException);
            row.put("exception", exception == null ? null : exception.getClass().getSimpleName());
            ArrayNode supertypes = row.putArray("supertypes");
            Class<?> type = exception == null ? null : exception.getClass().getSuperclass();
            for (; type != null && type != ApiException.class; type = type.getSuperclass())
                supertypes.add(type.getSimpleName());
            row.put("message", error.message());
        }
        return rows;
    }

    static JsonNode apikeys() {
        ObjectNode table = Corpus.JSON.createObjectNode();
        ArrayNode rows = table.putArray("apis");
        for (ApiKeys key : ApiKeys.values()) {
            ApiMessageType type = key.messageType;
            ObjectNode row = rows.addObject().put("id", key.id).put("name", key.name).put("enum", key.name());
            row.put("clusterAction", key.clusterAction).put("forwardable", key.forwardable);
            row.put("requiresDelayedAllocation", key.requiresDelayedAllocation);
            row.put("hasValidVersion", key.hasValidVersion());
            row.put("minVersion", type.lowestSupportedVersion()).put("maxVersion", type.highestSupportedVersion(true));
            row.put("latestStableVersion", type.highestSupportedVersion(false));
            row.put("latestVersionUnstable", type.latestVersionUnstable());
            row.put("lowestDeprecatedVersion", type.lowestDeprecatedVersion());
            row.put("highestDeprecatedVersion", type.highestDeprecatedVersion());
            ArrayNode listeners = row.putArray("listeners");
            for (ListenerType listener : type.listeners()) listeners.add(name(listener));
            if (!key.hasValidVersion()) continue;
            ObjectNode request = row.putObject("requestHeaderVersion");
            ObjectNode response = row.putObject("responseHeaderVersion");
            for (short v = type.lowestSupportedVersion(); v <= type.highestSupportedVersion(true); v++) {
                request.put(String.valueOf(v), type.requestHeaderVersion(v));
                response.put(String.valueOf(v), type.responseHeaderVersion(v));
            }
        }
        ObjectNode advertised = table.putObject("advertised");
        for (ListenerType listener : ListenerType.values()) {
            advertised.set(name(listener), advertised(listener, false));
            advertised.set(name(listener) + "-unstable-enabled", advertised(listener, true));
        }
        return table;
    }

    private static String name(ListenerType listener) {
        return listener.name().toLowerCase(Locale.ROOT);
    }

    private static ArrayNode advertised(ListenerType listener, boolean hasUnstable) {
        ArrayNode rows = Corpus.JSON.createArrayNode();
        for (ApiKeys key : ApiKeys.apisForListener(listener)) {
            key.toApiVersionForApiResponse(hasUnstable, listener).ifPresent(api -> rows.addObject()
                    .put("apiKey", api.apiKey())
                    .put("minVersion", api.minVersion())
                    .put("maxVersion", api.maxVersion()));
        }
        return rows;
    }
}
