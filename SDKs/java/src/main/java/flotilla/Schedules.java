package flotilla;

import java.time.Instant;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Schedules, which start runs at set times. Descriptions are the documents of the HTTP API. */
public final class Schedules {
    private final Client client;

    Schedules(Client client) {
        this.client = client;
    }

    private Request to(String method, String name, String rest) {
        return client.to(method, "/v1/schedules/" + Names.escape(name) + rest);
    }

    private <I> Json body(Schedule schedule, Workflow<I, ?> workflow, I input) {
        return schedule.json.with("workflow", workflow.name()).with("version", workflow.version())
                .with("input", client.host.values.input(input, workflow.input, workflow.name()));
    }

    /** Creates a schedule. */
    public <I> CompletableFuture<Json> create(String name, Schedule schedule, Workflow<I, ?> workflow, I input) {
        return client.to("POST", "/v1/schedules").body(body(schedule, workflow, input).with("name", name)).json();
    }

    /** Replaces a schedule. */
    public <I> CompletableFuture<Json> replace(String name, Schedule schedule, Workflow<I, ?> workflow, I input) {
        return to("PUT", name, "").body(body(schedule, workflow, input)).json();
    }

    /** Describes a schedule. */
    public CompletableFuture<Json> describe(String name) {
        return to("GET", name, "").json();
    }

    /** Describes all schedules. */
    public CompletableFuture<List<Json>> list() {
        return client.to("GET", "/v1/schedules").send(json -> Request.whole(json).get("schedules").elements());
    }

    /** Pauses a schedule. The note may be null. */
    public CompletableFuture<Json> pause(String name, String note) {
        return to("POST", name, "/pause").body(Json.object("note", note)).json();
    }

    /** Resumes a schedule. */
    public CompletableFuture<Json> resume(String name) {
        return to("POST", name, "/resume").json();
    }

    /** Starts a run now. */
    public CompletableFuture<Json> trigger(String name) {
        return to("POST", name, "/trigger").json();
    }

    /** Starts the runs of a past period. */
    public CompletableFuture<Json> backfill(String name, Instant from, Instant to) {
        return to("POST", name, "/backfill").body(Json.object("from", from, "to", to)).json();
    }

    /** Deletes a schedule. */
    public CompletableFuture<Void> delete(String name) {
        return to("DELETE", name, "").done();
    }
}
