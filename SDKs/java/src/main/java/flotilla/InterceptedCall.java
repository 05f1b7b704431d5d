package flotilla;

import java.util.Map;
import java.util.TreeMap;

/** An operation that an {@link Interceptor} sees. */
public final class InterceptedCall {
    /** The kind of an operation. */
    public enum Kind {
        /** A client starts a run, with or without a signal. */
        START,
        /** A client or a workflow sends a signal. */
        SIGNAL,
        /** A client sends an update. */
        UPDATE,
        /** A client sends a query, which carries no headers. */
        QUERY,
        /** A workflow starts a child. The call ends when the child has started. */
        CHILD,
        /** A workflow function runs or is replayed. */
        WORKFLOW,
        /** The handler of a signal or an update runs or is replayed. */
        HANDLER,
        /** A step or an undo step makes an attempt. */
        STEP
    }

    /** Null for a client's call. */
    final Execution execution;
    volatile boolean wasEvicted;

    private final Kind kind;
    private final String name;
    private final String workflowId;
    private final Map<String, String> headers;

    InterceptedCall(Kind kind, String name, String workflowId, Map<String, String> headers, Execution execution) {
        this.kind = kind;
        this.name = name;
        this.workflowId = workflowId;
        this.execution = execution;
        this.headers = sendsHeaders() ? new TreeMap<>(headers) : headers;
    }

    /** Returns the kind of the operation. */
    public Kind kind() {
        return kind;
    }

    /** Returns the name of the workflow, the message or the step. */
    public String name() {
        return name;
    }

    /** Returns the ID of the run that the call goes to or runs in. For {@code CHILD}, that is the parent. */
    public String workflowId() {
        return workflowId;
    }

    /**
     * Returns the headers. If the call {@linkplain #sendsHeaders sends them}, {@link Interceptor#begin} may change them.
     * Those that a child or a signal inherits from its workflow can be replaced, but not removed.
     */
    public Map<String, String> headers() {
        return headers;
    }

    /** Returns whether this is a start, a signal, an update or a child. */
    public boolean sendsHeaders() {
        return kind == Kind.START || kind == Kind.SIGNAL || kind == Kind.UPDATE || kind == Kind.CHILD;
    }

    /** Returns whether workflow code is repeating its history at this moment. Report no spans or metrics then. */
    public boolean isReplaying() {
        return execution != null && kind != Kind.STEP
                && (execution.isReplaying || execution.facts.get("isDryRun").isTrue());
    }

    /** Returns whether the call has ended without an outcome, because its run was evicted, moved, paused or terminated. */
    public boolean wasEvicted() {
        return wasEvicted;
    }

    @Override
    public String toString() {
        return Names.camelCase(kind) + " '" + name + "' of workflow '" + workflowId + "'";
    }
}
