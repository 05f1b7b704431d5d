package flotilla;

import java.util.List;
import java.util.concurrent.CompletableFuture;

/** The fleet's services. Blueprints and descriptions are the documents of the HTTP API. */
public final class Services {
    /** What can be done to a service. */
    public enum Control {
        /** Holds its rollout. */
        PAUSE,
        /** Continues its rollout. */
        RESUME,
        /** Rolls it back. */
        UNDO,
        /** Restarts its instances. */
        RESTART
    }

    private final Client client;

    Services(Client client) {
        this.client = client;
    }

    /** Makes a blueprint the desired state. */
    public CompletableFuture<Json> apply(Json blueprint) {
        return client.to("PUT", "/v1/services").body(blueprint).json();
    }

    /** Returns what applying a blueprint would change. */
    public CompletableFuture<Json> plan(Json blueprint) {
        return client.to("POST", "/v1/services/plan").body(blueprint).json();
    }

    /** Describes the desired state and all instances. */
    public CompletableFuture<Json> describe() {
        return client.to("GET", "/v1/services").json();
    }

    /** Returns the ready instances of a service. */
    public CompletableFuture<List<Endpoint>> endpoints(String name) {
        return client.to("GET", "/v1/services/" + Names.escape(name) + "/endpoints")
                .send(json -> Endpoint.list(json.get("endpoints")));
    }

    /** Applies a control to a service. */
    public CompletableFuture<Json> control(String name, Control control) {
        return client.to("POST", "/v1/services/" + Names.escape(name) + "/" + Names.camelCase(control))
                .body(Json.EMPTY).json();
    }
}
