package flotilla;

import java.lang.System.Logger;
import java.time.Instant;
import java.util.Map;
import java.util.Optional;

/** What both a workflow function and its steps can do. A step that runs again repeats these calls. */
public abstract sealed class RunContext permits WorkflowContext, StepContext {
    final Execution execution;
    final Values values;

    RunContext(Execution execution) {
        this.execution = execution;
        values = execution.host.values;
    }

    abstract byte[] call(Frame frame);

    abstract byte[] encode(Object value, TypeRef<?> type, String name);

    abstract <T> T decode(byte[] json, TypeRef<T> type, String kind, String name);

    /** Returns a logger that prefixes the workflow ID. In a workflow function, it is silent during a replay. */
    public abstract Logger logger();

    /** Returns the ID that the run was started with. */
    public String workflowId() {
        return execution.workflowId;
    }

    /** Returns the run's unique ID. */
    public String runId() {
        return execution.facts.get("runId").asText();
    }

    /**
     * Returns the read-only headers of the run's start, sorted by name. In a handler, its steps and a validator, those of
     * the message take precedence. Children, signals to other runs and the next execution inherit them.
     */
    public abstract Map<String, String> headers();

    /** Returns the workflow ID of the run that started this one as its child. */
    public Optional<String> parentId() {
        return fact("parentId");
    }

    /** Returns the time at which this execution's start was recorded, before any delay or queue. */
    public Instant startedAt() {
        return time("startedAt").orElseThrow();
    }

    /** Returns the time at which the run was due, if a schedule started it. A late run has its nominal time. */
    public Optional<Instant> scheduledAt() {
        return time("scheduledAt");
    }

    /** Returns the authenticated caller that started or forked the run. */
    public Optional<String> startedBy() {
        return fact("startedBy");
    }

    private Optional<String> fact(String name) {
        return Optional.ofNullable(execution.facts.get(name).asText());
    }

    private Optional<Instant> time(String name) {
        return fact(name).map(nanoseconds -> Instant.ofEpochSecond(0, Long.parseLong(nanoseconds)));
    }

    /** Records a value under a key. Clients can read it and the key's earlier values. */
    public void checkpoint(String key, Object value) {
        call(new Frame(Wire.CHECKPOINT, key).payload(undeclared(value, key)));
    }

    /** Records a value of your own generic class, whose type arguments say which members need type names. */
    public <T> void checkpoint(String key, TypeRef<T> type, T value) {
        call(new Frame(Wire.CHECKPOINT, key).payload(encode(value, type, key)));
    }

    /**
     * Records a value, and drops all but the key's last {@code count} values, which must be at least 1. Dropping stops
     * at a value that the workflow function has read.
     */
    public void checkpointKeepLast(String key, Object value, int count) {
        // As an overload of checkpoint, this would capture the calls checkpoint(key, type, 1).
        call(new Frame(Wire.CHECKPOINT, key).options("keepLast", count).payload(undeclared(value, key)));
    }

    /** Like {@link #checkpointKeepLast(String, Object, int)}, for a value of your own generic class. */
    public <T> void checkpointKeepLast(String key, TypeRef<T> type, T value, int count) {
        call(new Frame(Wire.CHECKPOINT, key).options("keepLast", count).payload(encode(value, type, key)));
    }

    byte[] undeclared(Object value, String name) {
        return values.undeclared(value, name, this instanceof WorkflowContext ? execution.fiber() : null).bytes();
    }

    /** Returns the last value that was recorded under a key. */
    public <T> Optional<T> latest(String key, Class<T> type) {
        return latest(key, TypeRef.of(type));
    }

    /** Returns the last value of a generic type that was recorded under a key. */
    public <T> Optional<T> latest(String key, TypeRef<T> type) {
        return optional(call(new Frame(Wire.LATEST, key)), type, "checkpoint", key);
    }

    <T> Optional<T> optional(byte[] json, TypeRef<T> type, String kind, String name) {
        return json.length == 0 ? Optional.empty() : Optional.ofNullable(decode(json, type, kind, name));
    }

    /** Appends a value to the stream {@code progress}. */
    public void emit(Object value) {
        emit("progress", value);
    }

    /** Appends a value to a stream, which clients read with {@link Run#stream}. */
    public void emit(String stream, Object value) {
        call(new Frame(Wire.EMIT, stream).payload(undeclared(value, stream)));
    }

    /**
     * Appends a value, and drops all but the stream's last {@code count} values, which must be at least 1. A reader
     * whose next value was dropped gets {@link ErrorCode#INVALID_PAGE}.
     */
    public void emitKeepLast(String stream, Object value, int count) {
        call(new Frame(Wire.EMIT, stream).options("keepLast", count).payload(undeclared(value, stream)));
    }

    /** Changes searchable attributes of the run. A null value removes its attribute. */
    public void setAttributes(Map<String, String> changes) {
        call(new Frame(Wire.SET_ATTRIBUTES).payload(Json.of(changes).bytes()));
    }

    /** Returns the run's attributes, sorted by name. */
    public Map<String, String> attributes() {
        return Json.wrap(call(new Frame(Wire.ATTRIBUTES))).strings();
    }
}
