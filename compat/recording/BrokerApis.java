import java.lang.reflect.Method;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;
import java.util.Collection;

/** For each pair of a kafka-clients jar and a listener type, prints a line of "key=highest stable version". */
public final class BrokerApis {
    private BrokerApis() { }

    public static void main(String[] arguments) throws Exception {
        for (int i = 0; i < arguments.length; i += 2) {
            try (URLClassLoader loader = new URLClassLoader(new URL[] {Path.of(arguments[i]).toUri().toURL()})) {
                for (Object api : loader.loadClass("org.apache.kafka.common.protocol.ApiKeys").getEnumConstants()) {
                    short version = highest(api);
                    if (version >= 0 && isServed(api, arguments[i + 1])) {
                        System.out.print(api.getClass().getField("id").get(api) + "=" + version + " ");
                    }
                }
            }
            System.out.println();
        }
    }

    private static short highest(Object api) throws Exception {
        try {
            Method method = api.getClass().getMethod("latestVersion", boolean.class);
            return (short) method.invoke(api, false);
        } catch (NoSuchMethodException older) {
            short latest = (short) api.getClass().getMethod("latestVersion").invoke(api);
            return Boolean.TRUE.equals(ofType(api, "latestVersionUnstable")) ? (short) (latest - 1) : latest;
        }
    }

    private static boolean isServed(Object api, String listener) throws Exception {
        if (ofType(api, "listeners") instanceof Collection<?> listeners) {
            return listeners.stream().anyMatch(each -> each.toString().equals(listener));
        }
        try {
            return api.getClass().getField("isEnabled").getBoolean(api);
        } catch (NoSuchFieldException older) {
            return true;
        }
    }

    /** A property of the API's message type; null in releases that lack it. */
    private static Object ofType(Object api, String name) throws Exception {
        try {
            Object type = api.getClass().getField("messageType").get(api);
            return type.getClass().getMethod(name).invoke(type);
        } catch (NoSuchFieldException | NoSuchMethodException older) {
            return null;
        }
    }
}
