package flotilla;

import java.util.Collections;

/** How a child workflow starts. Instances are immutable. */
public final class ChildOptions {
    final Json json;

    private ChildOptions(Json json) {
        this.json = json;
    }

    /** Returns the default options. */
    public static ChildOptions defaults() {
        return new ChildOptions(Json.EMPTY);
    }

    /** Sets the child's workflow ID. The default is derived from the parent. */
    public ChildOptions id(String id) {
        return new ChildOptions(json.with("id", id));
    }

    /** Sets the child's name in the parent's history. The default is the workflow's name. */
    public ChildOptions name(String name) {
        return new ChildOptions(json.with("name", name));
    }

    /** Sets what happens to the child when its parent ends. */
    public ChildOptions whenParentEnds(ParentEnd policy) {
        return new ChildOptions(json.with("whenParentEnds", policy));
    }

    /**
     * Cancels the child if a timeout, or the cancellation of a branch or the run, reaches {@code runChild}. That call
     * then lasts until the child has cleaned up. The default of {@link #whenParentEnds} becomes {@code CANCEL}.
     * {@code child} refuses this option.
     */
    public ChildOptions cancelWithCaller() {
        return new ChildOptions(json.with("cancelsWithCaller", true));
    }

    /** Adds a {@linkplain RunContext#headers header} to those that the child inherits. */
    public ChildOptions header(String name, String value) {
        return new ChildOptions(Headers.addTo(json, Collections.singletonMap(name, value)));
    }

    /** Sets the child's attributes, queue, delay and timeout, and adds the headers. */
    public ChildOptions start(StartOptions options) {
        return new ChildOptions(Headers.addTo(json, Headers.of(options.json))
                .with("options", options.json.members().get("options"))
                .with("attributes", options.json.members().get("attributes")));
    }

    /** What happens to an open child when its parent ends. */
    public enum ParentEnd {
        /** It ends at once. This is the default. */
        TERMINATE,
        /** It is cancelled, and can clean up. */
        CANCEL,
        /** It keeps running. */
        ABANDON
    }
}
