package flotilla;

/** A part of a workflow function that has no result. */
@FunctionalInterface
public interface Action {
    /** Runs the part. Its exception reaches the caller unchanged, even if it is a checked one. */
    void run() throws Exception;
}
