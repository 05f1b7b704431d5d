package flotilla;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;

/** Jobs, which call a URL at set times. They are written and described as in the HTTP API. */
public final class Jobs {
    /** What can be done to a job. */
    public enum Control {
        /** Ends it. */
        CANCEL,
        /** Holds it. */
        PAUSE,
        /** Ends a pause. */
        RESUME,
        /** Tries a dead job again. */
        RETRY,
        /** Fires a recurring job now. */
        TRIGGER,
        /** Sends a delivered or dead job again. */
        REDELIVER
    }

    private final Client client;

    Jobs(Client client) {
        this.client = client;
    }

    private static String path(String id) {
        return "/v1/jobs/" + Names.escape(id);
    }

    /** Creates a job, such as {@code Json.object("url", url, "delay", Duration.ofHours(1))}. */
    public CompletableFuture<Json> create(String id, Json job) {
        return client.to("POST", "/v1/jobs").body(job.with("id", Objects.requireNonNull(id))).json();
    }

    /** Describes a job and its attempts. */
    public CompletableFuture<Json> describe(String id) {
        return client.to("GET", path(id)).json();
    }

    /** Describes all jobs. Consuming the stream blocks while it fetches pages. */
    public Stream<Json> list() {
        return Request.pages(client.host, "/v1/jobs?limit=100", "jobs", "after", null);
    }

    /** Changes the given fields of a job. */
    public CompletableFuture<Json> change(String id, Json fields) {
        return client.to("PATCH", path(id)).body(fields).json();
    }

    /** Applies a control to a job. */
    public CompletableFuture<Json> control(String id, Control control) {
        return client.to("POST", path(id) + "/" + Names.camelCase(control)).body(Json.EMPTY).json();
    }

    /** Ends and deletes a job. */
    public CompletableFuture<Void> delete(String id) {
        return client.to("DELETE", path(id)).done();
    }
}
