package flotilla;

/** A client that also runs workflow code for nodes in other processes. It keeps the JVM alive until it is closed. */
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

        /** Starts the worker. */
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
