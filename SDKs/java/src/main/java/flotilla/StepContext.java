package flotilla;

import java.lang.System.Logger;
import java.util.Map;
import java.util.Optional;

/** The current attempt of a step. Any thread may use it until the attempt ends. */
public final class StepContext extends RunContext {
    final Work work;
    private final Json facts;

    StepContext(Execution execution, Work work) {
        super(execution);
        this.work = work;
        facts = Json.wrap(work.frame.options);
    }

    @Override
    byte[] call(Frame frame) {
        return work.call(frame);
    }

    @Override
    <T> T decode(byte[] json, TypeRef<T> type, String kind, String name) {
        try {
            T value = values.decode(json, type, ErrorCode.UNDECODABLE_RESULT);
            Frame comparison = values.comparison(kind, name, json, value, type);
            if (comparison != null) work.report(comparison);
            return value;
        } catch (FlotillaException e) {
            // The engine pauses the run if the step fails with this message.
            work.report(new Frame(Wire.MISMATCH).text(e.getMessage()));
            throw e;
        }
    }

    @Override
    byte[] encode(Object value, TypeRef<?> type, String name) {
        return values.input(value, type, name).bytes();
    }

    @Override
    public Logger logger() {
        return new RunLogger(Log.WORKFLOWS, workflowId(), () -> false);
    }

    @Override
    public Map<String, String> headers() {
        return Headers.of(facts);
    }

    /** Returns a key that all attempts of this step share. Send it along, so that receivers can drop duplicates. */
    public String idempotencyKey() {
        return work.frame.name;
    }

    /** Returns the number of this attempt, starting at 1. */
    public int attempt() {
        return (int) facts.get("attempt").asLong();
    }

    /** Returns a number that grows whenever the run changes its owner, so that receivers can reject a stale one. */
    public long fencingToken() {
        return Long.parseUnsignedLong(facts.get("fencingToken").toString());
    }

    /** Returns this attempt's W3C {@code traceparent}, if the run was started with one. */
    public Optional<String> traceparent() {
        return Optional.ofNullable(facts.get("traceparent").asText());
    }

    /** Returns whether an earlier owner of the run may have run this step without recording it. */
    public boolean mayBeDuplicate() {
        return work.frame.has(Wire.FLAG_MAY_BE_DUPLICATE);
    }

    /** Returns whether the run was cancelled. The step may return early, and its result is still recorded. */
    public boolean isRunCancelled() {
        return execution.isRunCancelled || work.frame.has(Wire.FLAG_RUN_CANCELLED);
    }

    /** Returns whether this attempt must end: it has timed out, its branch was cancelled, or the run has moved. */
    public boolean isAborted() {
        return work.isAborted;
    }

    /** Returns whether the node or worker is closing. The step has the grace period left, and reruns if it throws. */
    public boolean isClosing() {
        return work.host.isClosing();
    }

    /** Reports that the attempt is alive. Throws a {@code CancellationException} if it was aborted. */
    public void heartbeat() {
        beat(Frame.EMPTY);
    }

    /** Sends a heartbeat with progress, from which a later attempt can resume. */
    public void heartbeat(Object progress) {
        beat(undeclared(progress, "heartbeat"));
    }

    private void beat(byte[] progress) {
        try {
            call(new Frame(Wire.HEARTBEAT).payload(progress));
        } catch (FlotillaException e) {
            if (!work.isAborted) throw e;
        }
        if (work.isAborted) throw new Errors.BranchCancelled();
    }

    /** Returns the last progress that an earlier attempt reported. */
    public <T> Optional<T> lastProgress(Class<T> type) {
        return lastProgress(TypeRef.of(type));
    }

    /** Returns the last progress of a generic type that an earlier attempt reported. */
    public <T> Optional<T> lastProgress(TypeRef<T> type) {
        return optional(work.frame.payload, type, "progress", "");
    }

    /** Writes bytes to the node's payload store, and returns a reference that the step can return. */
    public StoredPayload store(byte[] bytes) {
        return StoredPayload.of(Json.wrap(call(new Frame(Wire.STORE).payload(bytes))));
    }

    /** Reads bytes from the node's payload store. */
    public byte[] load(StoredPayload stored) {
        return call(new Frame(Wire.LOAD).payload(stored.json().bytes()));
    }
}
