package flotilla;

import java.time.Instant;

/**
 * A value of a stream with its source, or the retraction of earlier values.
 *
 * @param <T> the type of the stream's values
 */
public sealed interface StreamChange<T> {
    /** Returns the place after which a stream can resume. */
    String position();

    /** Returns the emitting step, such as {@code model#0}, or null for the workflow function. */
    String step();

    /** Returns the ID of that step's attempt within this stream, or null for the workflow function. */
    String attemptId();

    /**
     * A value that the run has emitted.
     *
     * @param <T> the type of the value
     * @param value the value
     * @param position its place
     * @param recordedAt when it was recorded
     * @param step its step, or null
     * @param attemptId its attempt, or null
     */
    record Event<T>(T value, String position, Instant recordedAt, String step, String attemptId)
            implements StreamChange<T> {}

    /**
     * Withdraws the values of an attempt that has ended without a result, because of an error or a crash.
     *
     * @param <T> the type of the stream's values
     * @param position the retraction's own place
     * @param step the step of the withdrawn values
     * @param attemptId their attempt
     */
    record Retraction<T>(String position, String step, String attemptId) implements StreamChange<T> {}
}
