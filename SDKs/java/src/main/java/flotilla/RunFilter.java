package flotilla;

import java.time.Instant;
import java.util.StringJoiner;

/** Selects runs. Instances are immutable. A condition replaces an earlier one of its kind and name. */
public final class RunFilter {
    final Json json;
    /** A condition whose value was null, or null if there is none. */
    private final String dropped;

    private RunFilter(Json json, String dropped) {
        this.json = json;
        this.dropped = dropped;
    }

    /** Returns the filter that matches every run. */
    public static RunFilter all() {
        return new RunFilter(Json.EMPTY, null);
    }

    /** Matches runs with a status. */
    public RunFilter status(RunStatus status) {
        return set("status", status);
    }

    /** Matches the runs of a workflow. */
    public RunFilter type(String name) {
        return set("type", name);
    }

    /** Matches the runs of a workflow version. */
    public RunFilter version(int version) {
        return set("version", version);
    }

    /** Matches runs that are pinned to a build. */
    public RunFilter build(String name) {
        return set("build", name);
    }

    /** Matches IDs that begin with a prefix. */
    public RunFilter idPrefix(String prefix) {
        return set("idPrefix", prefix);
    }

    /** Matches runs that have an attribute with this value. */
    public RunFilter attribute(String name, String value) {
        return new RunFilter(
                json.with("attribute", json.get("attribute").with(name, value)), value == null ? "attribute" : dropped);
    }

    /** Matches runs that started at or after a time. */
    public RunFilter startedFrom(Instant time) {
        return set("startedFrom", time);
    }

    /** Matches runs that started before a time. */
    public RunFilter startedBefore(Instant time) {
        return set("startedBefore", time);
    }

    /** Matches runs that finished at or after a time, which must not be null. */
    public RunFilter finishedFrom(Instant time) {
        return with("finishedFrom", time);
    }

    /** Matches runs that finished before a time, which must not be null. */
    public RunFilter finishedBefore(Instant time) {
        return with("finishedBefore", time);
    }

    /** Matches the children of the workflow with an ID, which must not be empty. */
    public RunFilter parent(String id) {
        return with("parent", id);
    }

    /** Matches runs that were started in a queue with a key, which must not be empty. */
    public RunFilter queueKey(String key) {
        return with("queueKey", key);
    }

    /** Matches runs with an attribute that begins with a prefix, which must not be empty. */
    public RunFilter attributePrefix(String name, String prefix) {
        return withAttribute("attributePrefix", name, prefix);
    }

    /**
     * Matches runs with an attribute that is at least a bound, which must not be empty. A bound that is a decimal
     * number matches only numbers, by their value. Any other bound compares the bytes of texts.
     */
    public RunFilter attributeFrom(String name, String bound) {
        return withAttribute("attributeFrom", name, bound);
    }

    /** Matches runs with an attribute that is below a bound. See {@link #attributeFrom}. */
    public RunFilter attributeBefore(String name, String bound) {
        return withAttribute("attributeBefore", name, bound);
    }

    /** Sets whether the runs behind schedules, jobs and bulk operations match. */
    public RunFilter internal(boolean matches) {
        return set("internal", matches ? 1 : 0);
    }

    String query() {
        var query = new StringJoiner("&");
        json.members().forEach((parameter, given) -> {
            if (parameter.startsWith("attribute")) {
                given.strings().forEach((name, value) -> query.add(parameter + "=" + Names.escape(name + "=" + value)));
            } else {
                query.add(parameter + "=" + Names.escape(given.asText()));
            }
        });
        return query.toString();
    }

    /** A list takes null for no condition. A bulk operation would then change more runs than intended. */
    String strictQuery() {
        Check.that(dropped == null, "the value of " + dropped + " is null");
        return query();
    }

    private RunFilter set(String parameter, Object value) {
        return new RunFilter(json.with(parameter, value), value == null ? parameter : dropped);
    }

    private RunFilter with(String parameter, Object value) {
        return set(parameter, required(parameter, value));
    }

    private RunFilter withAttribute(String parameter, String name, String value) {
        Check.that(name != null && !name.isEmpty() && !name.contains("="), parameter + " needs a name without '='");
        return with(parameter, json.get(parameter).with(name, required(parameter, value)));
    }

    /** An empty value would count as no condition, and select more runs. */
    private static Object required(String parameter, Object value) {
        Check.that(value != null && !"".equals(value), "the value of " + parameter + " is null or empty");
        return value;
    }
}
