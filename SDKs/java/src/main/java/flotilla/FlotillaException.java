package flotilla;

import java.util.Optional;

/**
 * An error of Flotilla. Match on its {@link #code}, because messages may change.
 *
 * <p>If it was caused by an exception of a registered {@link ExceptionType}, {@link #getCause} returns that exception.
 */
public class FlotillaException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final ErrorCode code;
    private final Failure failure;
    private final boolean hasAlreadyRun;

    FlotillaException(ErrorCode code, String message) {
        this(code, message, null);
    }

    FlotillaException(ErrorCode code, String message, Throwable cause) {
        this(code, message, null, cause, false);
    }

    FlotillaException(ErrorCode code, String message, Failure failure, Throwable cause, boolean hasAlreadyRun) {
        super(message, cause);
        this.code = code;
        this.failure = failure;
        this.hasAlreadyRun = hasAlreadyRun;
    }

    /** Returns the kind of error. */
    public ErrorCode code() {
        return code;
    }

    /** Returns the error of the user's code behind this one, such as that of a failed step or run. */
    public Optional<Failure> failure() {
        return Optional.ofNullable(failure);
    }

    /** Returns whether this conflict means that the ID has already run, and that retention has removed the run. */
    public boolean hasAlreadyRun() {
        return hasAlreadyRun;
    }

    @Override
    public String toString() {
        return getClass().getName() + ": " + code + ": " + getMessage();
    }
}
