import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.*;
import java.lang.reflect.Method;
import org.apache.kafka.server.common.*;

/** The levels of metadata.version with all that they bring, and the other features. */
final class Features {
    private static final String FACTS = "featureLevel|is[A-Z].*|.+Version|did.*";

    static JsonNode table() throws Exception {
        ObjectNode table = Corpus.JSON.createObjectNode();
        ArrayNode versions = table.putArray("metadataVersions");
        for (MetadataVersion version : MetadataVersion.values()) {
            ObjectNode row = versions.addObject().put("version", version.toString());
            for (Method method : MetadataVersion.class.getMethods())
                if (method.getParameterCount() == 0 && method.getName().matches(FACTS))
                    row.set(method.getName(), value(method, version));
        }
        ArrayNode features = table.putArray("features");
        for (Feature feature : Feature.PRODUCTION_FEATURES) {
            ObjectNode row = features.addObject().put("name", feature.featureName());
            row.put("supportedMin", feature.supportedVersionRange().min());
            row.put("supportedMax", feature.supportedVersionRange().max());
            ArrayNode levels = row.putArray("levels");
            for (FeatureVersion level : feature.featureVersions()) {
                ObjectNode entry = levels.addObject().put("enum", level.toString()).put("level", level.featureLevel());
                entry.put("bootstrapMetadataVersion", level.bootstrapMetadataVersion().toString());
                entry.set("dependencies", Corpus.JSON.valueToTree(level.dependencies()));
            }
            ObjectNode defaults = row.putObject("defaultLevelByMetadataVersion");
            for (MetadataVersion version : MetadataVersion.values())
                defaults.put(version.toString(), feature.defaultLevel(version));
        }
        return table;
    }

    /** Null where a level does not have such a record. */
    private static JsonNode value(Method method, MetadataVersion version) throws Exception {
        try {
            return Corpus.JSON.valueToTree(MessageType.call(method, version));
        } catch (RuntimeException noSuchRecord) {
            return NullNode.instance;
        }
    }
}
