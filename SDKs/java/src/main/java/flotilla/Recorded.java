package flotilla;

import java.time.Instant;

/**
 * A value of a stream or a checkpoint.
 *
 * @param <T> the type of the value
 * @param value the value
 * @param position its place, after which a stream can resume
 * @param recordedAt when it was recorded
 */
public record Recorded<T>(T value, String position, Instant recordedAt) {}
