package flotilla;

import java.time.Instant;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.function.Function;

/** An action, and the runs that a {@link Bulk} operation applies it to. Instances are immutable. */
public final class BulkRequest {
    final String target;
    final Json json;
    /** Encodes a signal's value with the client's codec. It returns null for other actions. */
    final Function<Values, Json> value;

    private BulkRequest(String target, Json json, Function<Values, Json> value) {
        this.target = target;
        this.json = json;
        this.value = value;
    }

    private static BulkRequest of(String action, RunFilter filter) {
        return new BulkRequest(
                "/v1/bulk/workflows/" + action + "?" + filter.strictQuery(), Json.object("all", true), values -> null);
    }

    private BulkRequest with(String name, Object member) {
        return new BulkRequest(target, json.with(name, Objects.requireNonNull(member, name)), value);
    }

    /** Cancels open runs, which can clean up. */
    public static BulkRequest cancel(RunFilter filter) {
        return of("cancel", filter);
    }

    /** Ends open runs at once. */
    public static BulkRequest terminate(RunFilter filter) {
        return of("terminate", filter);
    }

    /** Pauses running and parked runs. */
    public static BulkRequest pause(RunFilter filter) {
        return of("pause", filter);
    }

    /** Resumes paused runs. */
    public static BulkRequest resume(RunFilter filter) {
        return of("resume", filter);
    }

    /** Resumes paused runs, and accepts the differences between their code and their histories. */
    public static BulkRequest resumeAccepting(RunFilter filter) {
        return resume(filter).with("accept", true);
    }

    /** Continues failed runs from the steps that made them fail. */
    public static BulkRequest retry(RunFilter filter) {
        return of("retry", filter);
    }

    /** Deletes finished runs. */
    public static BulkRequest prune(RunFilter filter) {
        return of("prune", filter);
    }

    /** Sends a signal once to each open run. It carries no headers, and no interceptor sees it. */
    public static <T> BulkRequest signal(RunFilter filter, Signal<T> signal, T value) {
        BulkRequest request = of("signal", filter).with("signal", signal.name);
        return new BulkRequest(request.target, request.json, values -> values.ofSignal(value, signal, null));
    }

    /** Moves open and failed runs to another version. The filter must name their workflow. */
    public static BulkRequest moveToVersion(RunFilter filter, int version) {
        return of("move", filter).with("version", version);
    }

    /** Pins open and failed runs to another build. */
    public static BulkRequest moveToBuild(RunFilter filter, String build) {
        return of("move", filter).with("build", build);
    }

    /** Selects only the matches with one of these IDs, of which there must be from 1 to 1,000. */
    public BulkRequest ids(Collection<String> ids) {
        return with("ids", List.copyOf(ids));
    }

    /** Sets the reason that cancelled, terminated and paused runs show. */
    public BulkRequest reason(String reason) {
        return with("reason", reason);
    }

    /** Changes at most this many runs per second. The default is 200, and the maximum is 10,000. */
    public BulkRequest rate(int runsPerSecond) {
        return with("rate", Check.atLeast(1, runsPerSecond, "a rate"));
    }

    /** Leaves out the runs that started after a time, such as that of a {@link Bulk.Count}. */
    public BulkRequest asOf(Instant time) {
        return with("asOf", time);
    }
}
