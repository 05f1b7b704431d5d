package flotilla;

import java.util.Objects;

/** The key, retry policy and guarantee of a step. Instances are immutable. */
public final class StepOptions {
    private static final StepOptions DEFAULTS = new StepOptions(null, null, false, null);

    final Retry retry;
    final boolean isAtMostOnce;
    final Object key;
    /** Null unless this is a SQL step. */
    final Database database;

    private StepOptions(Object key, Retry retry, boolean isAtMostOnce, Database database) {
        this.key = key;
        this.retry = retry;
        this.isAtMostOnce = isAtMostOnce;
        this.database = database;
    }

    /** Returns the options of a step that runs at least once and is not retried after an exception. */
    public static StepOptions defaults() {
        return DEFAULTS;
    }

    /**
     * Identifies the step by a key instead of its position. Use it in loops whose order may differ in a replay, and for
     * a step that a deploy inserts before another of the same name.
     */
    public StepOptions key(Object value) {
        return new StepOptions(Objects.requireNonNull(value, "key"), retry, isAtMostOnce, database);
    }

    /** Retries the step. Its last exception then arrives as a {@link StepFailedException}. */
    public StepOptions retry(Retry policy) {
        return new StepOptions(key, Objects.requireNonNull(policy, "policy"), isAtMostOnce, database);
    }

    /** Fails the step with {@code OUTCOME_UNKNOWN} if its node is lost, instead of running it again. */
    public StepOptions atMostOnce() {
        return new StepOptions(key, retry, true, database);
    }

    /** Makes the engine record the step's start, so that changed code cannot pass over a commit. */
    StepOptions transactional(Database target) {
        return new StepOptions(key, retry, isAtMostOnce, target);
    }

    Frame frame(String name, Values values) {
        var frame = new Frame(Wire.STEP, name);
        return this == DEFAULTS ? frame : fill(frame, values, "atMostOnce", isAtMostOnce ? true : null);
    }

    Frame undoFrame(String name, int callerScope, Values values) {
        return fill(new Frame(Wire.UNDO, name), values, "from", callerScope);
    }

    private Frame fill(Frame frame, Values values, String option, Object value) {
        return frame.options("key", key == null ? null : values.key(key), "retry", retry == null ? null : retry.json,
                "transactional", database != null ? true : null, option, value);
    }
}
