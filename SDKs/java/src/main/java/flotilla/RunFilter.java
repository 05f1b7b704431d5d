package flotilla;

import java.time.Instant;
import java.util.StringJoiner;

/** Selects runs. Instances are immutable. */
public final class RunFilter {
    final Json json;

    private RunFilter(Json json) {
        this.json = json;
    }

    /** Returns the filter that matches every run. */
    public static RunFilter all() {
        return new RunFilter(Json.EMPTY);
    }

    /** Matches runs with a status. */
    public RunFilter status(RunStatus status) {
        return new RunFilter(json.with("status", status));
    }

    /** Matches the runs of a workflow. */
    public RunFilter type(String name) {
        return new RunFilter(json.with("type", name));
    }

    /** Matches the runs of a workflow version. */
    public RunFilter version(int version) {
        return new RunFilter(json.with("version", version));
    }

    /** Matches runs that are pinned to a build. */
    public RunFilter build(String name) {
        return new RunFilter(json.with("build", name));
    }

    /** Matches IDs that begin with a prefix. */
    public RunFilter idPrefix(String prefix) {
        return new RunFilter(json.with("idPrefix", prefix));
    }

    /** Matches runs that have an attribute with this value. */
    public RunFilter attribute(String name, String value) {
        return new RunFilter(json.with("attributes", json.get("attributes").with(name, value)));
    }

    /** Matches runs that started at or after a time. */
    public RunFilter startedFrom(Instant time) {
        return new RunFilter(json.with("startedFrom", time));
    }

    /** Matches runs that started before a time. */
    public RunFilter startedBefore(Instant time) {
        return new RunFilter(json.with("startedBefore", time));
    }

    /** Sets whether the runs behind objects, schedules and jobs match. */
    public RunFilter internal(boolean matches) {
        return new RunFilter(json.with("internal", matches ? 1 : 0));
    }

    String query() {
        var query = new StringJoiner("&");
        json.with("attributes", null).strings().forEach((name, value) -> query.add(name + "=" + Names.escape(value)));
        json.get("attributes").strings()
                .forEach((name, value) -> query.add("attribute=" + Names.escape(name + "=" + value)));
        return query.toString();
    }
}
