package flotilla;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Workflow queues, which limit how many runs begin. Descriptions are the documents of the HTTP API. */
public final class Queues {
    /** The limits of a queue. Instances are immutable. */
    public static final class Limits {
        private final Json json;

        private Limits(Json json) {
            this.json = json;
        }

        /** Returns no limits. */
        public static Limits none() {
            return new Limits(Json.EMPTY);
        }

        /** Limits the runs that are open at once. */
        public Limits concurrency(int runs) {
            return new Limits(json.with("concurrency", runs));
        }

        /** Limits the runs of one key that are open at once. */
        public Limits perKey(int runs) {
            return new Limits(json.with("perKey", runs));
        }

        /** Limits the runs that begin in a period. */
        public Limits rate(int runs, Duration period) {
            return new Limits(json.with("rate", runs + "/" + JsonWriter.text(period)));
        }
    }

    private final Client client;

    Queues(Client client) {
        this.client = client;
    }

    private static String path(String name) {
        return "/v1/workflow-queues/" + Names.escape(name);
    }

    /** Creates a queue, or replaces its limits. */
    public CompletableFuture<Json> set(String name, Limits limits) {
        return client.to("PUT", path(name)).body(limits.json).json();
    }

    /** Describes a queue. */
    public CompletableFuture<Json> describe(String name) {
        return client.to("GET", path(name)).json();
    }

    /** Describes all queues. */
    public CompletableFuture<List<Json>> list() {
        return client.to("GET", "/v1/workflow-queues").send(json -> Request.whole(json).get("queues").elements());
    }

    /** Deletes a queue. Without {@code force}, it must be empty. */
    public CompletableFuture<Void> delete(String name, boolean force) {
        return client.to("DELETE", path(name) + (force ? "?force=1" : "")).done();
    }
}
