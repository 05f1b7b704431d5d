package flotilla;

/** A client of nodes in other processes. It connects when it sends its first request. */
public final class RemoteClient extends Client {
    /** Configures a client. Use {@link #set} for {@code certs} and {@code token}. */
    public static final class Builder extends ClientBuilder<Builder> {
        private Builder() {}

        /** Sets the HTTP addresses of nodes. If one fails, the client uses the next. */
        public Builder join(String... addresses) {
            return set("join", String.join(",", addresses));
        }

        /** Opens the client. */
        public RemoteClient open() {
            return new RemoteClient(Host.open("client", this));
        }
    }

    private RemoteClient(Host host) {
        super(host);
    }

    /** Returns a new builder. */
    public static Builder builder() {
        return new Builder();
    }
}
