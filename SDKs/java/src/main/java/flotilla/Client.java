package flotilla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.stream.Stream;

/**
 * Starts and manages runs. All methods are thread-safe.
 *
 * <p>A future fails with a {@link FlotillaException}. Cancelling it ends the wait, and does not affect the run. Its
 * callbacks may block. While no node is available, requests are retried for 30 seconds. One that may have
 * arrived is sent again only if that is safe.
 */
public abstract sealed class Client implements AutoCloseable permits Node, RemoteClient, WorkflowWorker, Simulation {
    final Host host;

    Client(Host host) {
        this.host = host;
    }

    Request to(String method, String target) {
        return new Request(host, method, target);
    }

    /** Starts a run. Repeating the call with the same ID and input returns the same run. */
    public <I, O> CompletableFuture<Run<O>> start(Workflow<I, O> workflow, String id, I input) {
        return start(workflow, id, input, StartOptions.defaults());
    }

    /** Starts a run with options. */
    public <I, O> CompletableFuture<Run<O>> start(Workflow<I, O> workflow, String id, I input, StartOptions options) {
        return begin(workflow, id, input, options, null);
    }

    /** Sends a signal to the run with an ID, and first starts that run if there is none. */
    public <I, O, T> CompletableFuture<Run<O>> signalWithStart(
            Workflow<I, O> workflow, String id, I input, StartOptions options, Signal<T> signal, T value) {
        Json sent = Json.object("name", signal.name, "value", host.values.ofSignal(value, signal, null));
        return begin(workflow, id, input, options, sent);
    }

    private <I, O> CompletableFuture<Run<O>> begin(
            Workflow<I, O> workflow, String id, I input, StartOptions options, Json signal) {
        Map<String, Json> extras = options.json.members();
        Json body = Json.object("type", workflow.name(), "version", workflow.version(),
                "id", Objects.requireNonNull(id, "id"), "signal", signal,
                "input", host.values.input(input, workflow.input, workflow.name()),
                "attributes", extras.get("attributes"), "options", extras.get("options"));
        return host.interceptors.request(InterceptedCall.Kind.START, workflow.name(), id, Headers.of(options.json),
                headers -> post(workflow, id, input, options, Headers.addTo(body, headers)));
    }

    private <I, O> CompletableFuture<Run<O>> post(Workflow<I, O> workflow, String id, I input, StartOptions options, Json body) {
        Function<Json, CompletableFuture<Run<O>>> send = start -> to("POST", "/v1/workflows").body(start)
                .traceparent(options.json.get("traceparent").asText())
                .send(json -> run(workflow, json.get("id").asText()));
        // An equal input may have been stored with its sets in another order.
        return send.apply(body).exceptionallyCompose(error -> {
            if (!(error instanceof FlotillaException own) || own.code() != ErrorCode.CONFLICT || input == null) {
                return CompletableFuture.failedFuture(error);
            }
            return run(id).describe().handle((run, e) -> run == null ? Json.NULL : run.json().get("input"))
                    .thenCompose(stored -> host.values.holds(stored, input, workflow.input)
                            ? send.apply(body.with("input", stored)) : CompletableFuture.failedFuture(error));
        });
    }

    /** Starts a graph of tasks, written as in the HTTP API. */
    public CompletableFuture<Run<Json>> startGraph(Json graph, String id, Object input) {
        return to("POST", "/v1/graphs").body(Json.object("graph", graph, "id", Objects.requireNonNull(id),
                        "input", host.values.input(input, Values.ANY, "graph")))
                .send(json -> run(id));
    }

    /** Returns a handle of an existing run, without a request. */
    public <O> Run<O> run(Workflow<?, O> workflow, String id) {
        return new Run<>(host, id, workflow.output);
    }

    /** Returns a handle of an existing run of any workflow, without a request. */
    public Run<Json> run(String id) {
        return new Run<>(host, id, TypeRef.of(Json.class));
    }

    /** Lists the runs that match a filter. Consuming the stream blocks while it fetches pages. */
    public Stream<RunInfo> list(RunFilter filter) {
        return Request.pages(host, "/v1/workflows?limit=500&" + filter.query(), "workflows", "after", null)
                .map(RunInfo::of);
    }

    /** Counts the runs that match a filter. */
    public CompletableFuture<Long> count(RunFilter filter) {
        return to("GET", "/v1/workflow-count?" + filter.query())
                .send(json -> Request.whole(json).get("count").asLong());
    }

    /**
     * Deletes the runs that finished at least this long ago, and returns their number. {@link BulkRequest#prune} selects
     * by a filter instead.
     */
    public CompletableFuture<Long> prune(Duration olderThan) {
        Check.that(!olderThan.isNegative(), "olderThan must not be negative, got " + olderThan);
        return prune("olderThan=" + JsonWriter.text(olderThan));
    }

    /** Deletes all but the most recently finished runs, and returns the number of deleted ones. */
    public CompletableFuture<Long> pruneKeepLast(int count) {
        return prune("keep=" + Check.atLeast(0, count, "count"));
    }

    private CompletableFuture<Long> prune(String limit) {
        var pruned = new AtomicLong();
        return to("DELETE", "/v1/workflows?finished=1&" + limit).until(json -> {
            pruned.addAndGet(Request.whole(json).get("pruned").asLong());
            return !json.get("hasMore").isTrue();
        }).send(json -> pruned.get());
    }

    /** Returns the operations on many runs at once. */
    public Bulk bulk() {
        return new Bulk(this);
    }

    /** Completes an awakeable with a value. */
    public CompletableFuture<Void> resolve(String token, Object value) {
        return awakeable(token, "").body(Json.object("value", host.values.undeclared(value, "resolve", null))).done();
    }

    /** Rejects an awakeable. Its wait fails with {@code REJECTED}. */
    public CompletableFuture<Void> reject(String token, String reason) {
        return awakeable(token, "").body(Json.object("reject", reason)).done();
    }

    /** Reports that the work behind an awakeable is still in progress. */
    public CompletableFuture<Void> heartbeat(String token) {
        return awakeable(token, "/heartbeat").done();
    }

    private Request awakeable(String token, String action) {
        return to("POST", "/v1/awakeables/" + Names.escape(token) + action);
    }

    /** Calls a method of a durable object. */
    public <I, O> CompletableFuture<O> call(DurableObject<?> object, String key, ObjectMethod<I, O> method, I input) {
        return send(object, key, method, input, null);
    }

    /** Calls a method with an idempotency key. Calls with one key take effect once. */
    public <I, O> CompletableFuture<O> call(
            DurableObject<?> object, String key, ObjectMethod<I, O> method, I input, String callId) {
        return send(object, key, method, input, Objects.requireNonNull(callId, "callId"));
    }

    private <I, O> CompletableFuture<O> send(
            DurableObject<?> object, String key, ObjectMethod<I, O> method, I input, String callId) {
        return to("POST", path(object, key) + "/" + Names.escape(method.name) + "?" + Request.WAIT).untilDone()
                .body(Json.object("input", host.values.input(input, method.input, method.name), "id", callId))
                .send(json -> host.values.result(json.get("output"), method.output));
    }

    /** Returns the state of a durable object. Fails with {@code NOT_FOUND} if the key has had no call. */
    public <S> CompletableFuture<S> state(DurableObject<S> object, String key) {
        return to("GET", path(object, key)).send(json -> host.values.result(json.get("state"), object.type));
    }

    private static String path(DurableObject<?> object, String key) {
        return "/v1/objects/" + Names.escape(object.name()) + "/" + Names.escape(key);
    }

    /** Returns the operations on schedules. */
    public Schedules schedules() {
        return new Schedules(this);
    }

    /** Returns the operations on workflow queues. */
    public Queues queues() {
        return new Queues(this);
    }

    /** Returns the operations on jobs, which are scheduled webhooks. */
    public Jobs jobs() {
        return new Jobs(this);
    }

    /** Returns the operations on services and their blueprints. */
    public Services services() {
        return new Services(this);
    }

    /**
     * Sends any request of the HTTP API. A response that is not JSON is returned as a string.
     *
     * @param target the percent-encoded path and query, such as {@code /v1/status?fleet=1}
     * @param body the body, or null
     */
    public CompletableFuture<Json> request(String method, String target, Json body) {
        return to(method, target).body(body == null ? Frame.EMPTY : body.bytes()).bytes(response -> {
            try {
                return response.length == 0 ? Json.NULL : Json.parse(response);
            } catch (FlotillaException e) {
                return Json.of(new String(response, UTF_8));
            }
        });
    }

    /**
     * Waits for SIGTERM, SIGINT or an interrupt, restores the earlier signal handlers, and closes. The signal does not
     * end the JVM, so the caller can then close what its steps have used. If other threads keep the JVM alive for 5 s after
     * a {@code main} that called this has ended, the JVM exits. On another thread, those 5 s begin when this returns.
     * It also returns after any other close.
     *
     * @throws FlotillaException if Flotilla has stopped by itself, or this JVM cannot handle signals
     */
    public void serve() {
        var stop = new CountDownLatch(1);
        var closed = new CountDownLatch(1);
        var failure = whenClosed().handle((none, error) -> {
            stop.countDown();
            return error;
        });
        try {
            Termination.await(stop, closed);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        } catch (ReflectiveOperationException e) {
            throw new FlotillaException(ErrorCode.INVALID_CONFIGURATION,
                    "serve() needs the module jdk.unsupported and a JVM without -Xrs; use whenClosed() instead", e);
        } finally {
            close();
            closed.countDown();
        }
        if (failure.join() instanceof FlotillaException error) throw error;
    }

    /** Returns a future that completes after {@link #close}, and fails if Flotilla stops for another reason. */
    public CompletableFuture<Void> whenClosed() {
        return host.whenClosed();
    }

    /** Stops gracefully: running steps get a grace period, and other nodes take the runs. Open futures fail. */
    @Override
    public void close() {
        host.close();
    }
}
