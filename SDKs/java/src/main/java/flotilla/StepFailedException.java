package flotilla;

/** A step has exhausted its retry policy, or has thrown an exception whose type is not registered. */
public final class StepFailedException extends FlotillaException {
    private static final long serialVersionUID = 1;

    StepFailedException(String message, Failure failure, Throwable cause) {
        super(ErrorCode.STEP_FAILED, message, failure, cause, false);
    }
}
