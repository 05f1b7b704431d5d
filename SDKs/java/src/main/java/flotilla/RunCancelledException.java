package flotilla;

/**
 * The run was cancelled. Each branch gets this once; its later calls are cleanup, and are recorded as usual.
 *
 * <p>A step in a {@code finally} block or in a resource's {@code close} never gets it before its start.
 */
public final class RunCancelledException extends FlotillaException {
    private static final long serialVersionUID = 1;

    RunCancelledException(String message) {
        super(ErrorCode.CANCELLED, message);
    }
}
