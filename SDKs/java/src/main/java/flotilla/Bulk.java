package flotilla;

import java.time.Instant;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;

/** Bulk operations, which apply one action to all runs that match a filter. They outlast the client and its node. */
public final class Bulk {
    /**
     * The size of a selection.
     *
     * @param total the number of runs
     * @param asOf the time of the count, for {@link BulkRequest#asOf}
     */
    public record Count(long total, Instant asOf) {}

    /**
     * A run that has refused the action.
     *
     * @param id its workflow ID
     * @param message the reason
     */
    public record Refusal(String id, String message) {}

    /**
     * An operation and its progress. The counts need not add up to the total.
     *
     * @param id its ID
     * @param status its state, which is {@code COMPLETED} even if runs have refused
     * @param total the runs that matched when it began
     * @param done the runs that it has changed
     * @param skipped the runs that had stopped matching, or needed no change
     * @param failed the runs that have refused the action
     * @param json the whole document of the HTTP API
     */
    public record Operation(String id, RunStatus status, long total, long done, long skipped, long failed, Json json) {
        static Operation of(Json json) {
            return new Operation(json.get("id").asText(), Names.parse(RunStatus.class, json.get("status").asText()),
                    json.get("total").asLong(), json.get("done").asLong(), json.get("skipped").asLong(),
                    json.get("failed").asLong(), json);
        }

        /** Returns the first 20 runs that have refused. */
        public List<Refusal> failures() {
            return json.get("failures").elements().stream()
                    .map(run -> new Refusal(run.get("id").asText(), run.get("message").asText())).toList();
        }

        /** Returns what the operation is waiting for, or why it has failed. */
        public Optional<String> problem() {
            return Optional.ofNullable(json.get("problem").asText());
        }
    }

    private final Client client;

    Bulk(Client client) {
        this.client = client;
    }

    private Request to(String method, String id, String rest) {
        return client.to(method, "/v1/bulk-operations/" + Names.escape(id) + rest);
    }

    /** Counts the runs that a request would act on. It must select by its filter alone. */
    public CompletableFuture<Count> count(BulkRequest request) {
        Check.that(request.json.get("ids").isNull() && request.json.get("asOf").isNull(),
                "a request with ids or asOf cannot be counted");
        return client.to("GET", request.target).send(json ->
                new Count(Request.whole(json).get("count").asLong(), Instant.parse(json.get("asOf").asText())));
    }

    /** Starts an operation. Repeating the call with the same ID and request returns the same operation. */
    public CompletableFuture<Operation> start(String id, BulkRequest request) {
        Json body = request.json.with("id", Objects.requireNonNull(id, "id"))
                .with("value", request.value.apply(client.host.values));
        return client.to("POST", request.target).body(body).send(Operation::of);
    }

    /** Returns the progress of an operation. */
    public CompletableFuture<Operation> describe(String id) {
        return to("GET", id, "").send(Operation::of);
    }

    /** Waits until an operation has ended, for any length of time. */
    public CompletableFuture<Operation> result(String id) {
        return to("GET", id, "?" + Request.WAIT).until(json -> !json.get("finishedAt").isNull()).send(Operation::of);
    }

    /** Lists the operations, newest first. Consuming the stream blocks while it fetches pages. */
    public Stream<Operation> list() {
        return Request.pages(client.host, "/v1/bulk-operations?limit=100", "operations", "after", null).map(Operation::of);
    }

    /** Pauses an operation. */
    public CompletableFuture<Operation> pause(String id) {
        return control(id, "/pause");
    }

    /** Resumes a paused operation. */
    public CompletableFuture<Operation> resume(String id) {
        return control(id, "/resume");
    }

    /** Stops an operation after its current batch. It undoes nothing. A paused one ends as {@code TERMINATED}. */
    public CompletableFuture<Operation> cancel(String id) {
        return control(id, "/cancel");
    }

    private CompletableFuture<Operation> control(String id, String action) {
        return to("POST", id, action).body(Json.EMPTY).send(Operation::of);
    }
}
