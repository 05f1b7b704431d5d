package flotilla;

/** The state of a run. */
public enum RunStatus {
    /** It runs or waits. */
    RUNNING,
    /** No node can run it at present. */
    PARKED,
    /** It was paused, by an operator or after a replay mismatch. */
    PAUSED,
    /** It has returned. */
    COMPLETED,
    /** It has thrown. */
    FAILED,
    /** It was ended without cleanup. */
    TERMINATED,
    /** It has ended after a cancellation. */
    CANCELLED,
    /** This execution was followed by a new one. */
    CONTINUED
}
