package flotilla;

import java.util.Optional;

/** Checks workflow code against recorded histories, without a node. It runs no steps. */
public final class Replayer implements AutoCloseable {
    /** Configures a replayer. */
    public static final class Builder extends ClientBuilder<Builder> {
        private Builder() {}

        /** Opens the replayer. */
        public Replayer open() {
            return new Replayer(Host.open("replay", this));
        }
    }

    private final Host host;

    private Replayer(Host host) {
        this.host = host;
    }

    /** Returns a new builder. */
    public static Builder builder() {
        return new Builder();
    }

    /** Replays a history from {@link Run#history}, and returns how the code differs from it, if it does. */
    public Optional<String> mismatch(Json history) {
        Json run = history.get("workflow");
        if ("failed".equals(run.get("status").asText())) {
            host.failedRuns.put(String.valueOf(run.get("run").asText()), run.get("failure"));
        }
        return Request.await(new Request(host, "POST", "/host/replay").body(history)
                .send(json -> Optional.ofNullable(json.get("mismatch").asText())));
    }

    /** Replays a history, and throws an {@link AssertionError} if the code differs from it. */
    public void verify(Json history) {
        mismatch(history).ifPresent(mismatch -> {
            throw new AssertionError("workflow " + history.get("workflow").get("id") + " does not replay: " + mismatch);
        });
    }

    @Override
    public void close() {
        host.close();
    }
}
