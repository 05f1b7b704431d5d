package flotilla;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/**
 * The settings that nodes, workers, clients and simulations share.
 *
 * @param <B> the builder's own type
 */
public abstract class ClientBuilder<B extends ClientBuilder<B>> {
    final List<Definition> definitions = new ArrayList<>();
    final List<Interceptor> interceptors = new ArrayList<>();
    Json hello = Json.EMPTY;
    Json settings = Json.EMPTY;
    JsonCodec codec;
    boolean usesVirtualThreads = true;
    boolean closesOnExit = true;
    private Integer maxThreads;
    private Duration closeTimeout;

    ClientBuilder() {}

    @SuppressWarnings("unchecked")
    private B self() {
        return (B) this;
    }

    B option(String name, Object value) {
        hello = hello.with(name, value);
        return self();
    }

    int threadLimit() {
        if (maxThreads != null) return maxThreads;
        // The library reports a value that is no number.
        String concurrency = String.valueOf(settings.get("concurrency").asText());
        return Math.max(2_000, concurrency.matches("\\d{1,6}") ? Integer.parseInt(concurrency) : 0);
    }

    Duration closeLimit() {
        if (closeTimeout != null) return closeTimeout;
        // The runs are handed over after the grace period.
        return Duration.ofSeconds(Math.max(30, DurationText.parse(gracePeriodText()).toSeconds() + 10));
    }

    String gracePeriodText() {
        return Objects.toString(settings.get("step-grace-period").asText(), "");
    }

    /** Adds workflows, objects, services and exception types. */
    public B add(Definition... more) {
        definitions.addAll(List.of(more));
        return self();
    }

    /** Adds hooks around client calls, workflow functions, handlers and steps. The first one is outermost. */
    public B interceptors(Interceptor... more) {
        interceptors.addAll(List.of(more));
        return self();
    }

    /**
     * Sets an option of the {@code flotilla} command by its name without dashes, such as {@code keep-finished}. The
     * value is a string, a number, a boolean, a duration, a path, or a list for a repeated option.
     */
    public B set(String name, Object value) {
        settings = settings.with(name, value instanceof Path path ? path.toString() : value);
        return self();
    }

    /** Converts values with another codec than {@link JacksonCodec}. */
    public B codec(JsonCodec value) {
        codec = Objects.requireNonNull(value, "codec");
        return self();
    }

    /** Sets whether workflow functions run on virtual threads where the JDK has them. The default is true. */
    public B virtualThreads(boolean areUsed) {
        usesVirtualThreads = areUsed;
        return self();
    }

    /**
     * Sets the number of platform threads in branches at which further runs wait. The default is 2,000, or a worker's
     * concurrency if that is higher.
     */
    public B maxThreads(int count) {
        maxThreads = Check.atLeast(1, count, "maxThreads");
        return self();
    }

    /**
     * Sets how long a run may wait before it is evicted and releases its threads. The default is 10 seconds with
     * virtual threads, and 1 second without.
     */
    public B evictAfter(Duration idle) {
        return option("evictAfter", idle);
    }

    /** Replays each run after each of its records. This finds nondeterminism in tests, and is slow. */
    public B replayAlways(boolean replays) {
        return option("replayAlways", replays);
    }

    /** Sets whether a shutdown hook closes gracefully on SIGTERM and Ctrl-C. The default is true. */
    public B closeOnExit(boolean closes) {
        closesOnExit = closes;
        return self();
    }

    /**
     * Limits how long {@link Client#close} waits for steps and services. The default is 10 seconds more than their
     * grace period, and at least 30 seconds.
     */
    public B closeTimeout(Duration timeout) {
        closeTimeout = Objects.requireNonNull(timeout, "timeout");
        return self();
    }
}
