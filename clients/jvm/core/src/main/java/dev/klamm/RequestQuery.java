package dev.klamm;

import java.time.Instant;
import java.util.List;
import java.util.Map;

/**
 * Selects logged requests: {@code RequestQuery.of("Produce").topic("orders")}. Names can be patterns such as "*Commit".
 * Each method returns a changed copy.
 */
public final class RequestQuery {
    final Map<String, Object> arguments;
    private final Calls calls;

    private RequestQuery(Map<String, Object> arguments, Calls calls) {
        this.arguments = arguments;
        this.calls = calls;
    }

    public static RequestQuery all() {
        return new RequestQuery(Map.of(), Calls.NONE);
    }

    public static RequestQuery of(String... apis) {
        return all().with("api", List.of(apis));
    }

    public RequestQuery topic(String pattern) {
        return with("topic", pattern);
    }

    public RequestQuery group(String pattern) {
        return with("group", pattern);
    }

    public RequestQuery clientId(String pattern) {
        return with("client_id", pattern);
    }

    public RequestQuery node(int id) {
        return with("node", id);
    }

    public RequestQuery since(Instant time) {
        return with("since", time.toEpochMilli());
    }

    /**
     * Says what happens if requests that may have matched are no longer kept. True throws a {@link ControlException},
     * and false accepts the shorter list. The default is to throw if they may be from the current test.
     */
    public RequestQuery complete(boolean isRequired) {
        return with("complete", isRequired);
    }

    void warnOfLosses() {
        String advice = "use a pattern, or a query for each";
        calls.warnOfLosses("RequestQuery",
                Map.of("topic", advice, "group", advice, "client_id", advice, "node", "use a query for each"));
    }

    private RequestQuery with(String name, Object value) {
        return new RequestQuery(Json.with(arguments, name, value), calls.plus(name, value));
    }
}
