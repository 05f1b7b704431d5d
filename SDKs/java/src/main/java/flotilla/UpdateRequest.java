package flotilla;

/**
 * An update that a workflow function has received. The first answer is final.
 *
 * @param <I> the type of its input
 * @param <O> the type of its reply
 */
public final class UpdateRequest<I, O> {
    private final WorkflowContext context;
    private final Update<I, O> update;
    private final int call;
    private final String id;
    private final I input;

    UpdateRequest(WorkflowContext context, Update<I, O> update, Frame reply, I input) {
        this.update = update;
        this.context = context;
        this.input = input;
        call = reply.call;
        id = reply.name;
    }

    /** Returns the sender's idempotency key. */
    public String id() {
        return id;
    }

    /** Returns the input. */
    public I input() {
        return input;
    }

    /** Sends the reply. */
    public void reply(O output) {
        byte[] json = context.encode(output, update.output, update.name);
        context.call(new Frame(Wire.REPLY).options("of", call).payload(json));
    }

    /** Rejects the update. The sender gets the code {@code REJECTED}. */
    public void reject(String reason) {
        context.call(new Frame(Wire.REJECT).options("of", call).text(reason));
    }
}
