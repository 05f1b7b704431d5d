package flotilla;

/**
 * A child workflow that has started.
 *
 * @param <O> the type of its output
 */
public final class Child<O> {
    private final WorkflowContext context;
    private final TypeRef<O> type;
    private final int call;
    private final Json ids;

    Child(WorkflowContext context, TypeRef<O> type, Frame reply) {
        this.context = context;
        this.type = type;
        call = reply.call;
        ids = Json.wrap(reply.payload);
    }

    /** Returns the child's workflow ID. */
    public String id() {
        return ids.get("id").asText();
    }

    /** Returns the child's run ID. */
    public String runId() {
        return ids.get("runId").asText();
    }

    /** Waits for the child's output. Throws a {@link FlotillaException} if the child did not complete. */
    public O result() {
        return context.decode(context.call(new Frame(Wire.AWAIT).options("of", call)), type, "child", id());
    }

    /**
     * Cancels the child, and waits until it has cleaned up. {@link #result} then tells how it ended. This also works in a
     * cancelled branch or run, and does nothing to a finished child.
     */
    public void cancel() {
        context.call(new Frame(Wire.CANCEL_CHILD).options("of", call));
    }

    /** Cancels the child, and returns as soon as that request is durable. */
    public void requestCancel() {
        context.call(new Frame(Wire.CANCEL_CHILD).options("of", call, "wait", false));
    }
}
