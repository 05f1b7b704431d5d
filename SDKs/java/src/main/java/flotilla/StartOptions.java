package flotilla;

import java.time.Duration;
import java.util.Collections;

/** How and when a run starts. Instances are immutable. */
public final class StartOptions {
    final Json json;

    private StartOptions(Json json) {
        this.json = json;
    }

    /** Returns the default options. */
    public static StartOptions defaults() {
        return new StartOptions(Json.EMPTY);
    }

    /** Adds a searchable attribute. */
    public StartOptions attribute(String name, String value) {
        return new StartOptions(json.with("attributes", json.get("attributes").with(name, value)));
    }

    /** Adds a {@linkplain RunContext#headers header}, which the run's steps, children and signals inherit. */
    public StartOptions header(String name, String value) {
        return new StartOptions(Headers.addTo(json, Collections.singletonMap(name, value)));
    }

    /** Starts the run through a workflow queue, whose limits decide when it begins. */
    public StartOptions queue(String name) {
        return new StartOptions(json.with("options", json.get("options").with("queue", name)));
    }

    /** Sets the key that the queue's per-key limit counts, and that debouncing groups by. */
    public StartOptions key(String key) {
        return new StartOptions(json.with("options", json.get("options").with("key", key)));
    }

    /** Sets the priority in the queue. */
    public StartOptions priority(int priority) {
        return new StartOptions(json.with("options", json.get("options").with("priority", priority)));
    }

    /** Delays the beginning of the run. */
    public StartOptions delay(Duration delay) {
        return new StartOptions(json.with("options", json.get("options").with("delay", delay)));
    }

    /** Begins the run only after this long without another start of the same key. */
    public StartOptions debounce(Duration quiet) {
        return new StartOptions(json.with("options", json.get("options").with("debounce", quiet)));
    }

    /**
     * Limits how long later debounced starts can postpone the work, counted from the first of them. It requires
     * {@link #debounce}, and must be at least as long.
     */
    public StartOptions debounceMax(Duration limit) {
        return new StartOptions(json.with("options", json.get("options").with("debounceMax", limit)));
    }

    /** Cancels the run if it takes longer than this. */
    public StartOptions timeout(Duration timeout) {
        return new StartOptions(json.with("options", json.get("options").with("timeout", timeout)));
    }

    /** Sets how long a run may clean up after its timeout, before it is terminated. */
    public StartOptions gracePeriod(Duration period) {
        return new StartOptions(json.with("options", json.get("options").with("gracePeriod", period)));
    }

    /** Sets whether the ID of a finished run may be used again. */
    public StartOptions reuseId(Reuse reuse) {
        return new StartOptions(json.with("options", json.get("options").with("reuseId", reuse)));
    }

    /** Makes the run part of a trace, given as a W3C {@code traceparent}. Children and schedules ignore it. */
    public StartOptions traceparent(String traceparent) {
        return new StartOptions(json.with("traceparent", traceparent));
    }

    /** When the ID of a finished run may be used again. */
    public enum Reuse {
        /** The start returns the finished run, or fails with a conflict. */
        NEVER,
        /** Only if that run did not complete. */
        IF_UNSUCCESSFUL,
        /** Whatever its outcome. */
        ALWAYS
    }
}
