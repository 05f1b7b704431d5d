package flotilla;

/**
 * A part of a workflow function that takes an argument.
 *
 * @param <A> the type of the argument
 * @param <T> the type of the result
 */
@FunctionalInterface
public interface Part<A, T> {
    /** Runs the part. Its exception reaches the caller unchanged, even if it is a checked one. */
    T run(A argument) throws Exception;
}
