package flotilla;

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

    /** Sets the child's attributes, queue, delay and timeout. */
    public ChildOptions start(StartOptions options) {
        return new ChildOptions(json.with("options", options.json.members().get("options"))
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
