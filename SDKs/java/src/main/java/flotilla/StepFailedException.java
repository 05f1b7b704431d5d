package flotilla;

/**
 * A step has exhausted its retry policy, or has thrown an exception whose type is not registered.
 *
 * <p>Its code is {@code STEP_FAILED}. A step without a retry policy keeps the {@code FAILED}, {@code REJECTED} or
 * {@code TERMINATED} of a client call instead.
 */
public final class StepFailedException extends FlotillaException {
    private static final long serialVersionUID = 1;

    StepFailedException(ErrorCode code, String message, Failure failure, Throwable cause) {
        super(code, message, failure, cause, false);
    }
}
