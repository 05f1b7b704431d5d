package flotilla;

import java.util.Collections;
import java.util.Map;
import java.util.TreeMap;

/** Headers as immutable maps. They are sorted, so that a replay iterates in the same order. */
final class Headers {
    static final Map<String, String> NONE = Collections.emptyMap();

    private Headers() {}

    static Map<String, String> of(Frame frame) {
        return of(Json.wrap(frame.options));
    }

    /** Returns the member {@code headers} of an object. */
    static Map<String, String> of(Json object) {
        Json headers = object.get("headers");
        return headers.isNull() ? NONE : headers.strings();
    }

    static Map<String, String> merge(Map<String, String> base, Map<String, String> more) {
        if (more.isEmpty()) return base;
        Map<String, String> merged = new TreeMap<>(base);
        more.forEach((name, value) -> {
            Check.that(name != null && value != null, "the name or the value of header '" + name + "' is null");
            merged.put(name, value);
        });
        return Collections.unmodifiableMap(merged);
    }

    /** Adds to the member {@code headers} of an object. An empty member is left out, because older nodes refuse it. */
    static Json addTo(Json object, Map<String, String> more) {
        return more.isEmpty() ? object : object.with("headers", merge(of(object), more));
    }
}
