package flotilla;

/** The error that a worker has reported for a task. It is the cause of the task's {@link StepFailedException}. */
public final class TaskFailure extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final String type;

    TaskFailure(String type, String message) {
        super(message);
        this.type = type;
    }

    /** Returns the error's type, as the worker has named it. */
    public String type() {
        return type;
    }
}
