package flotilla;

import flotilla.InterceptedCall.Kind;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.stream.Stream;

/**
 * A handle of a run. Its futures behave as those of {@link Client}.
 *
 * @param <O> the type of the run's output
 */
public final class Run<O> {
    private final Host host;
    private final String id;
    private final TypeRef<O> output;
    private final Map<String, String> headers;

    Run(Host host, String id, TypeRef<O> output) {
        this(host, id, output, Headers.NONE);
    }

    private Run(Host host, String id, TypeRef<O> output, Map<String, String> headers) {
        this.host = host;
        this.id = Objects.requireNonNull(id, "id");
        this.output = output;
        this.headers = headers;
    }

    private String path() {
        return "/v1/workflows/" + Names.escape(id);
    }

    private Request to(String method, String rest) {
        return new Request(host, method, path() + rest);
    }

    /** Returns the workflow ID. */
    public String id() {
        return id;
    }

    /** Returns a handle whose signals and updates also carry these {@linkplain RunContext#headers headers}. */
    public Run<O> withHeaders(Map<String, String> more) {
        return new Run<>(host, id, output, Headers.merge(headers, more));
    }

    /**
     * Waits for the output, for any length of time. Fails with {@code FAILED}, {@code CANCELLED} or {@code TERMINATED}.
     */
    public CompletableFuture<O> result() {
        return to("GET", "/result?" + Request.WAIT).untilDone().send(json -> {
            String status = json.get("status").asText();
            if (status.equals("completed")) return host.values.result(json.get("output"), output);
            Json failure = json.get("failure");
            String detail = failure.isNull()
                    ? Objects.requireNonNullElse(json.get("reason").asText(), "")
                    : failure.get("type").asText() + ": " + failure.get("message").asText();
            String message = "workflow '" + id + (failure.isNull() ? "' was " : "' ") + status
                    + (detail.isEmpty() ? "" : ": " + detail);
            throw host.errors.restore(Json.object("code", status, "message", message, "failure", failure));
        });
    }

    /**
     * Sends a signal. The future completes when the signal is durable. Signals in flight may overtake each other, so wait
     * for it before you send one that must arrive later.
     */
    public <T> CompletableFuture<Void> signal(Signal<T> signal, T value) {
        // Queueing it behind the last one would cost a commit for each, and lose the queue when the client closes.
        List<Object> sender = List.of(Thread.currentThread(), id);
        CompletableFuture<Void> last = host.signals.get(sender);
        if (last != null && !last.isDone()) {
            host.values.warnOnce("the signal '" + signal.name + "' may overtake one that its thread is still sending to"
                    + " the same run; if their order matters, join each before you send the next");
        }
        CompletableFuture<Void> sent = signal(signal, value, Json.EMPTY);
        host.signals.put(sender, sent);
        sent.whenComplete((none, error) -> host.signals.remove(sender, sent));
        return sent;
    }

    /** Sends a signal that you can safely send again. A sender numbers its signals to a run from 1. */
    public <T> CompletableFuture<Void> signal(Signal<T> signal, T value, String sender, long number) {
        return signal(signal, value, Json.object("sender", sender, "number", number));
    }

    private <T> CompletableFuture<Void> signal(Signal<T> signal, T value, Json sender) {
        Json body = sender.with("value", host.values.ofSignal(value, signal, null));
        return host.interceptors.request(Kind.SIGNAL, signal.name, id, headers,
                sent -> to("POST", "/signals/" + Names.escape(signal.name)).body(Headers.addTo(body, sent)).done());
    }

    /** Sends an update, and waits for the reply. Fails with {@code REJECTED} if the workflow rejects it. */
    public <I, R> CompletableFuture<R> update(Update<I, R> update, I input) {
        return send(update, input, null);
    }

    /** Sends an update with an idempotency key. All updates with one key get the same reply. */
    public <I, R> CompletableFuture<R> update(Update<I, R> update, I input, String updateId) {
        return send(update, input, Objects.requireNonNull(updateId, "updateId"));
    }

    private <I, R> CompletableFuture<R> send(Update<I, R> update, I input, String updateId) {
        return post(update, input, updateId, to("POST", update, Request.WAIT).untilDone(), json -> reply(update, json));
    }

    /**
     * Sends an update, and completes when it is durable. Fails with {@code REJECTED} if it is rejected by then. A later
     * rejection, also by the validator, fails {@link UpdateHandle#result}.
     */
    public <I, R> CompletableFuture<UpdateHandle<R>> startUpdate(Update<I, R> update, I input) {
        return begin(update, input, null);
    }

    /** Starts an update with an idempotency key, which becomes its ID. */
    public <I, R> CompletableFuture<UpdateHandle<R>> startUpdate(Update<I, R> update, I input, String updateId) {
        return begin(update, input, Objects.requireNonNull(updateId, "updateId"));
    }

    private <I, R> CompletableFuture<UpdateHandle<R>> begin(Update<I, R> update, I input, String updateId) {
        return post(update, input, updateId, to("POST", update, "wait=0s"),
                json -> getUpdate(update, unlessRejected(json).get("id").asText()));
    }

    /** Returns a handle of an update that was sent earlier, without a request. */
    public <R> UpdateHandle<R> getUpdate(Update<?, R> update, String updateId) {
        String query = "updateId=" + Names.escape(updateId) + "&" + Request.WAIT;
        return new UpdateHandle<>(updateId, () -> to("GET", update, query).untilDone().send(json -> reply(update, json)));
    }

    private Request to(String method, Update<?, ?> update, String query) {
        return to(method, "/updates/" + Names.escape(update.name) + "?" + query);
    }

    private <I, T> CompletableFuture<T> post(
            Update<I, ?> update, I input, String updateId, Request request, Function<Json, T> convert) {
        Json body = Json.object("input", host.values.input(input, update.input, update.name), "id", updateId);
        return host.interceptors.request(
                Kind.UPDATE, update.name, id, headers, sent -> request.body(Headers.addTo(body, sent)).send(convert));
    }

    private <R> R reply(Update<?, R> update, Json response) {
        return host.values.result(unlessRejected(response).get("output"), update.output);
    }

    private Json unlessRejected(Json response) {
        Json failure = response.get("failure");
        if (failure.isNull()) return response;
        throw host.errors.restore(Json.object("code", "rejected", "message", failure.get("message"), "failure", failure));
    }

    /** Asks an open or finished run. Fails with {@code REJECTED} if the handler throws. */
    public <I, R> CompletableFuture<R> query(Query<I, R> query, I input) {
        Request request = to("POST", "/queries/" + Names.escape(query.name))
                .body(Json.object("input", host.values.input(input, query.input, query.name)));
        return host.interceptors.request(Kind.QUERY, query.name, id, Headers.NONE,
                none -> request.send(json -> host.values.result(json.get("output"), query.output)));
    }

    /**
     * Returns the last value under a key. It waits for the first one for any length of time; {@code orTimeout} limits
     * that. Fails with {@code WRONG_STATE} if the run ends without one.
     */
    public <T> CompletableFuture<T> checkpoint(String key, Class<T> type) {
        return checkpoint(key, TypeRef.of(type));
    }

    /** Returns the last value of a generic type under a key, and waits for the first one. */
    public <T> CompletableFuture<T> checkpoint(String key, TypeRef<T> type) {
        return to("GET", "/checkpoints/" + Names.escape(key) + "/latest?" + Request.WAIT).untilDone()
                .send(json -> host.values.result(json.get("value"), type));
    }

    /** Returns the values that the run emits to a stream. Consuming them blocks, until the run ends or closes it. */
    public <T> Stream<Recorded<T>> stream(String name, Class<T> type) {
        return stream(name, TypeRef.of(type), null);
    }

    /** Returns the values of a stream after a position, or from its beginning if that is null. */
    public <T> Stream<Recorded<T>> stream(String name, TypeRef<T> type, String after) {
        return Request.pages(host, streamTarget(name), "events", "after", after)
                .map(json -> recorded(json, type, "position"));
    }

    /** Like {@link #stream(String, Class)}, with the source of each value, and with retractions. */
    public <T> Stream<StreamChange<T>> streamChanges(String name, Class<T> type) {
        return streamChanges(name, TypeRef.of(type), null);
    }

    /** Returns the changes of a stream after a position, or from its beginning if that is null. */
    public <T> Stream<StreamChange<T>> streamChanges(String name, TypeRef<T> type, String after) {
        return Request.pages(host, streamTarget(name), Run::changesIn, "after", after).map(json -> change(json, type));
    }

    private String streamTarget(String name) {
        return path() + "/stream?stream=" + Names.escape(name) + "&" + Request.WAIT;
    }

    private static List<Json> changesIn(Json page) {
        Stream<Json> retraction = Stream.of(page.get("retraction")).filter(json -> !json.isNull());
        return Stream.concat(page.get("events").elements().stream(), retraction).toList();
    }

    private <T> StreamChange<T> change(Json json, TypeRef<T> type) {
        String position = json.get("position").asText();
        String step = json.get("step").asText();
        String attemptId = json.get("attemptId").asText();
        if (json.get("recordedAt").isNull()) return new StreamChange.Retraction<>(position, step, attemptId);
        Recorded<T> event = recorded(json, type, "position");
        return new StreamChange.Event<>(event.value(), position, event.recordedAt(), step, attemptId);
    }

    /** Lets a browser read this run's streams, for at most 24 hours. */
    public CompletableFuture<StreamToken> streamToken(Duration lifetime) {
        return to("POST", "/tokens").body(Json.object("expires", lifetime))
                .send(json -> new StreamToken(json.get("path").asText(), Instant.parse(json.get("expiresAt").asText())));
    }

    /** Returns the values that were recorded under a key so far. Consuming the stream blocks while it fetches pages. */
    public <T> Stream<Recorded<T>> checkpoints(String key, Class<T> type) {
        return Request.pages(host, path() + "/checkpoints/" + Names.escape(key) + "?limit=100", "checkpoints", "from",
                null)
                .map(json -> recorded(json, TypeRef.of(type), "number"));
    }

    private <T> Recorded<T> recorded(Json json, TypeRef<T> type, String position) {
        return new Recorded<>(host.values.result(json.get("value"), type), json.get(position).asText(),
                Instant.parse(json.get("recordedAt").asText()));
    }

    /** Describes the run. The description's JSON also has its steps, and what it waits for. */
    public CompletableFuture<RunInfo> describe() {
        return to("GET", "").send(RunInfo::of);
    }

    /** Returns the whole history with its values, which a {@link Replayer} can check. */
    public CompletableFuture<Json> history() {
        return new Request(host, "GET", "/host/history/" + Names.escape(id)).json();
    }

    /** Asks the run to end. It gets a {@link RunCancelledException}, and can clean up. */
    public CompletableFuture<RunInfo> cancel(String reason) {
        return control("cancel", reason);
    }

    /** Ends the run at once, without cleanup. */
    public CompletableFuture<RunInfo> terminate(String reason) {
        return control("terminate", reason);
    }

    /** Pauses the run. */
    public CompletableFuture<RunInfo> pause(String reason) {
        return control("pause", reason);
    }

    /** Resumes a paused run. */
    public CompletableFuture<RunInfo> resume() {
        return control("resume", null);
    }

    /** Continues a run that was paused for an intended difference between its code and its history. */
    public CompletableFuture<RunInfo> resumeAccepting() {
        return to("POST", "/resume").body(Json.object("accept", true)).send(RunInfo::of);
    }

    /** Continues a failed run from the step that made it fail. */
    public CompletableFuture<RunInfo> retry() {
        return control("retry", null);
    }

    /** Changes the priority of a queued run. Fails with {@code WRONG_STATE} once the run has started. */
    public CompletableFuture<RunInfo> requeue(int priority) {
        return requeue(priority, null);
    }

    /** Changes the delay of a queued or delayed run. The delay counts from now, and zero ends it. */
    public CompletableFuture<RunInfo> requeue(Duration delay) {
        return requeue(null, delay);
    }

    /** Changes the priority and the delay of a queued run. One of them may be null, which leaves it as it is. */
    public CompletableFuture<RunInfo> requeue(Integer priority, Duration delay) {
        return to("POST", "/requeue").body(Json.object("priority", priority, "delay", delay)).send(RunInfo::of);
    }

    private CompletableFuture<RunInfo> control(String action, String reason) {
        return to("POST", "/" + action).body(Json.object("reason", reason)).send(RunInfo::of);
    }

    /** Starts a new run with this one's records from before a step. */
    public CompletableFuture<Run<O>> fork(String fromStep, String newId) {
        return fork(Json.object("from", fromStep), newId);
    }

    /** Forks this run onto another version of its workflow. */
    public CompletableFuture<Run<O>> fork(String fromStep, String newId, int version) {
        return fork(Json.object("from", fromStep, "version", version), newId);
    }

    private CompletableFuture<Run<O>> fork(Json body, String newId) {
        var fork = new Run<>(host, newId, output);
        return to("POST", "/fork").body(body.with("id", newId)).send(json -> fork);
    }

    /** Deletes a finished run, and frees its ID. */
    public CompletableFuture<Void> delete() {
        return to("DELETE", "").done();
    }
}
