package flotilla;

import java.time.Duration;
import java.util.Objects;
import java.util.function.Function;
import java.util.function.Predicate;

/**
 * The attempts, backoff and timeouts of a step. Instances are immutable.
 *
 * <p>By default the first delay is 100 ms. It doubles up to 60 s, and jitter shortens it by up to a fifth.
 */
public final class Retry {
    final Json json;
    final Predicate<Throwable> isRetryable;
    /** Null if the backoff always applies. */
    final Function<Throwable, Duration> chosenDelay;

    private Retry(Json json, Predicate<Throwable> isRetryable, Function<Throwable, Duration> chosenDelay) {
        this.json = json;
        this.isRetryable = isRetryable;
        this.chosenDelay = chosenDelay;
    }

    /** Returns a policy with at most this many attempts, including the first. Failovers do not reset the count. */
    public static Retry attempts(int count) {
        return new Retry(Json.object("attempts", Check.atLeast(1, count, "attempts")), error -> true, null);
    }

    /** Returns a policy that retries until the step succeeds. */
    public static Retry forever() {
        return new Retry(Json.object("attempts", Json.NULL), error -> true, null);
    }

    private Retry with(String name, Object value) {
        return new Retry(json.with(name, Objects.requireNonNull(value, name)), isRetryable, chosenDelay);
    }

    /** Sets the delay before the second attempt. */
    public Retry delay(Duration delay) {
        return with("delay", delay);
    }

    /** Sets the factor by which each delay grows, from 1 to 1,000. */
    public Retry factor(double factor) {
        Check.that(factor >= 1 && factor <= 1_000, "factor must be from 1 to 1000, got " + factor);
        return with("factor", factor);
    }

    /** Sets the longest delay. */
    public Retry maxDelay(Duration delay) {
        return with("maxDelay", delay);
    }

    /** Sets the largest fraction by which a delay is randomly shortened, from 0 to 1. */
    public Retry jitter(double fraction) {
        Check.that(fraction >= 0 && fraction <= 1, "jitter must be from 0 to 1, got " + fraction);
        return with("jitter", fraction);
    }

    /** Limits one attempt. At the deadline its thread is interrupted, and the step resumes without waiting for it. */
    public Retry attemptTimeout(Duration timeout) {
        return with("attemptTimeout", timeout);
    }

    /** Limits the time between calls of {@link StepContext#heartbeat()}. */
    public Retry heartbeatTimeout(Duration timeout) {
        return with("heartbeatTimeout", timeout);
    }

    /** Limits all attempts together. */
    public Retry totalTimeout(Duration timeout) {
        return with("totalTimeout", timeout);
    }

    /** Interrupts a running attempt when the run is cancelled. By default the attempt finishes first. */
    public Retry cancelWithRun() {
        return with("cancelWithRun", true);
    }

    /**
     * Retries only the exceptions that a predicate accepts. It does not decide about an attempt that exceeds its
     * attempt or heartbeat timeout, which is retried while attempts remain.
     */
    public Retry retryIf(Predicate<Throwable> predicate) {
        return new Retry(json, Objects.requireNonNull(predicate, "predicate"), chosenDelay);
    }

    /**
     * Lets an attempt's exception choose the delay before the next one, for example from a {@code Retry-After} header.
     *
     * <p>The function returns null for the usual backoff. A negative delay counts as zero, and the longest is 100 years.
     * Neither {@link #maxDelay} nor jitter applies to it. The limits on attempts and on their total time do.
     */
    public Retry retryAfter(Function<Throwable, Duration> delay) {
        return new Retry(json, isRetryable, Objects.requireNonNull(delay, "delay"));
    }
}
