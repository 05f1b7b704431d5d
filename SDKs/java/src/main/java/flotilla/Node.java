package flotilla;

import java.nio.file.Path;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/**
 * A node of a fleet, inside this process. It keeps the JVM alive until it is closed.
 *
 * <p>Several processes may open one data directory. One of them is the node, and the others are its clients until they
 * take over.
 */
public final class Node extends Client {
    /** Configures a node. Choose {@link #data} or {@link #inMemory}. */
    public static final class Builder extends ClientBuilder<Builder> {
        private Builder() {}

        /** Keeps the node's data in a directory. */
        public Builder data(Path directory) {
            return set("data", directory);
        }

        /** Keeps the node's data in memory, where it is lost when the node stops. */
        public Builder inMemory() {
            return set("memory", true);
        }

        /** Sets the node's ID in its fleet. The default is 1. */
        public Builder id(long id) {
            return set("id", id);
        }

        /** Listens for other nodes at {@code HOST:PORT}. By default the node opens no port. */
        public Builder listen(String address) {
            return set("listen", address);
        }

        /** Serves the HTTP API and the dashboard at {@code HOST:PORT}. */
        public Builder http(String address) {
            return set("http", address);
        }

        /** Lets the pages of these sites, such as {@code https://shop.example}, use a {@link StreamToken}. */
        public Builder allowOrigin(String... origins) {
            return set("allow-origin", String.join(",", origins));
        }

        /** Joins the fleet of the nodes that listen at these addresses. By default the node begins a new fleet. */
        public Builder join(String... addresses) {
            return set("join", String.join(",", addresses));
        }

        /** Fails if another process has the data directory, instead of becoming its client. */
        public Builder exclusive() {
            return option("exclusive", true);
        }

        /** Sets how long this process may stall before other nodes take its runs. The default is 30 seconds. */
        public Builder stallTimeout(Duration timeout) {
            return option("stallTimeout", timeout);
        }

        /** Runs every workflow of this node in {@linkplain Workflow#strict strict mode}. */
        public Builder strictReplay() {
            return set("strict-replay", true);
        }

        /** Starts the node, and returns when it serves requests. */
        public Node open() {
            return new Node(Host.open("node", this));
        }
    }

    private Node(Host host) {
        super(host);
    }

    /** Returns a new builder. */
    public static Builder builder() {
        return new Builder();
    }

    /** Returns whether this process has the data directory, and so runs the workflows. */
    public boolean isNode() {
        return host.facts.get("isNode").isTrue();
    }

    /** Returns the address at which other nodes join this one. */
    public Optional<String> listenAddress() {
        return Optional.ofNullable(host.facts.get("listen").asText());
    }

    /** Returns the address of the HTTP API. */
    public Optional<String> httpAddress() {
        return Optional.ofNullable(host.facts.get("http").asText());
    }

    /**
     * Drains this node, removes it from its fleet unless it is the last node, and closes it. The node cannot open on
     * its data again.
     *
     * @throws FlotillaException if the node cannot leave; it is closed anyway
     */
    public void leave() {
        try {
            Request.await(to("POST", "/host/leave").done());
        } finally {
            close();
        }
    }

    /** Writes bytes to the payload store, so that a run's input can refer to them. */
    public CompletableFuture<StoredPayload> store(byte[] bytes) {
        return to("POST", "/host/payloads").body(bytes).idempotent().send(StoredPayload::of);
    }

    /** Reads bytes from the payload store. */
    public CompletableFuture<byte[]> load(StoredPayload stored) {
        return to("POST", "/host/payloads/load").body(stored.json()).idempotent().bytes(bytes -> bytes);
    }
}
