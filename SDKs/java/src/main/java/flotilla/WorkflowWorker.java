package flotilla;

import java.time.Duration;
import java.util.Objects;

/**
 * A client that also runs workflows and objects for nodes that need not have their code. It keeps the JVM alive until
 * it is closed.
 */
public final class WorkflowWorker extends Client {
    /** Configures a worker. Use {@link #set} for the other options of {@code flotilla worker run}. */
    public static final class Builder extends ClientBuilder<Builder> {
        private Builder() {
            set("workflows", true);
        }

        /** Sets the HTTP addresses of nodes. */
        public Builder join(String... addresses) {
            return set("join", String.join(",", addresses));
        }

        /** Sets the queue from which the worker takes runs. */
        public Builder queue(String name) {
            return set("queue", name);
        }

        /** Names this code, such as a Git commit. Runs of {@linkplain Workflow#pinned pinned} workflows stay on it. */
        public Builder build(String name) {
            return set("build", name);
        }

        /** Serves {@code /health/live}, {@code /health/ready} and {@code /metrics} at {@code HOST:PORT}. */
        public Builder health(String address) {
            return set("health", address);
        }

        /** Sets how many runs execute at once, up to 100,000. The default is 100. */
        public Builder concurrency(int runs) {
            return set("concurrency", runs);
        }

        /** Sets how long running steps may take to finish when the worker closes. The default is 30 seconds. */
        public Builder gracePeriod(Duration period) {
            return set("grace-period", period);
        }

        /** Sets how long the worker keeps its runs without a connection, from 500 ms (the default) to 10 seconds. */
        public Builder reconnectWindow(Duration window) {
            return set("reconnect-window", window);
        }

        /** Sets how long this process may stall before other workers take its runs. The default is 30 seconds. */
        public Builder stallTimeout(Duration timeout) {
            return option("stallTimeout", timeout);
        }

        @Override
        String gracePeriodText() {
            return Objects.toString(settings.get("grace-period").asText(), "30s");
        }

        /**
         * Starts the worker, and waits up to 3 seconds to register its definitions.
         *
         * @throws FlotillaException with {@link ErrorCode#CONFLICT} if another queue has one of their names
         */
        public WorkflowWorker open() {
            return new WorkflowWorker(Host.open("worker", this));
        }
    }

    private WorkflowWorker(Host host) {
        super(host);
    }

    /** Returns a new builder. */
    public static Builder builder() {
        return new Builder();
    }
}
