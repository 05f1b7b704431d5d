package flotilla;

/**
 * Unwinds a function that continues as new. It is an Error so that {@code catch (Exception)} misses it.
 *
 * <p>It is thrown in the calling branch, and in each branch around it up to the function itself. Their scopes then end
 * the remaining branches, as at a return.
 */
final class Continuation extends Error {
    private static final long serialVersionUID = 1;

    Continuation() {
        super("the run continues as new; do not catch this error", null, true, false);
    }

    /** Returns the error for the calling branch, and ends the waits of the branches around it. */
    static Continuation begin(Fiber caller) {
        caller.execution.isContinuing = true;
        caller.owesContinuation = false;
        Fiber inner = caller;
        for (Scope scope = caller.scope; scope != null && !scope.isContinuing; scope = scope.outer) {
            scope.isContinuing = true;
            if (scope.fiber == inner) continue;
            inner = scope.fiber;
            inner.owesContinuation = true;
            if (scope.awaitedCall != 0) caller.execution.send(new Frame(Wire.CANCEL).call(scope.awaitedCall));
            if (inner.isJoining) inner.wake();
        }
        return new Continuation();
    }
}
