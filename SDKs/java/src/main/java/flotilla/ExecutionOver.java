package flotilla;

/**
 * Unwinds a branch whose execution has ended on this node. It is an Error so that {@code catch (Exception)} misses it.
 */
final class ExecutionOver extends Error {
    private static final long serialVersionUID = 1;

    ExecutionOver() {
        super("the run has finished, was evicted or has moved; do not catch this error", null, false, false);
    }
}
