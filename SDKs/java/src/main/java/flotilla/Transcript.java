package flotilla;

import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.List;

/**
 * A list that survives {@link WorkflowContext#continueAsNew}, and stores each item once, such as the messages of a
 * conversation. It behaves like a variable of the workflow function, so steps cannot use it.
 *
 * @param <T> the type of the items
 */
public final class Transcript<T> {
    private final WorkflowContext context;
    private final String name;
    private final TypeRef<List<T>> type;

    Transcript(WorkflowContext context, String name, TypeRef<T> item) {
        this.context = context;
        this.name = name;
        type = item.inList();
    }

    /** Appends an item. See {@link #appendAll}. */
    public void append(T item) {
        appendAll(Collections.singletonList(item));
    }

    /**
     * Appends items. It throws {@link ErrorCode#RESULT_TOO_LARGE} if a run's transcripts exceed 8 MiB, or the items of
     * this execution 3 MiB.
     */
    public void appendAll(Collection<? extends T> items) {
        context.call(frame("append").payload(context.encode(new ArrayList<>(items), type, name)));
    }

    /** Returns a copy of all items. The run pauses if one does not decode. */
    public List<T> read() {
        byte[] json = context.call(frame("read"));
        List<T> items = context.decode(json, type, "transcript", name);
        context.execution.fiber().compare("transcript", name, json, items, type);
        return items;
    }

    /** Removes all items, for example to replace them with a summary. */
    public void clear() {
        context.call(frame("clear"));
    }

    private Frame frame(String action) {
        return new Frame(Wire.TRANSCRIPT, name).options("action", action);
    }
}
