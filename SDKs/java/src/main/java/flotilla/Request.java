package flotilla;

import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/** A request of the HTTP API, which is sent through the library. */
final class Request {
    /** The longest wait of one request. Longer waits repeat it. */
    static final String WAIT = "wait=30s";

    private final Host host;
    private final Frame frame;
    /** The future's callbacks get the class loader of their own caller. */
    private final ClassLoader loader = Thread.currentThread().getContextClassLoader();
    private final Thread caller = Thread.currentThread();
    private CompletableFuture<?> outcome;
    private Predicate<Frame> isPending = reply -> false;

    Request(Host host, String method, String target) {
        this.host = host;
        frame = new Frame(Wire.REQUEST, method + " " + target);
    }

    Request body(Json json) {
        return body(json.bytes());
    }

    Request body(byte[] bytes) {
        frame.payload(bytes);
        return this;
    }

    /** Lets the library repeat a request of its own, which has no route that would say so. */
    Request idempotent() {
        frame.flags(Wire.FLAG_IDEMPOTENT);
        return this;
    }

    Request traceparent(String traceparent) {
        if (traceparent != null) frame.options("traceparent", traceparent);
        return this;
    }

    /** Repeats the request for as long as its status is 202. */
    Request untilDone() {
        isPending = reply -> reply.scope == 202;
        return this;
    }

    /** Repeats a request without a body until a response is the last. The predicate sees each response once. */
    Request until(Predicate<Json> isLast) {
        isPending = reply -> !isLast.test(Json.parse(reply.payload));
        return this;
    }

    CompletableFuture<Json> json() {
        return send(json -> json);
    }

    CompletableFuture<Void> done() {
        return send(json -> null);
    }

    <T> CompletableFuture<T> send(Function<Json, T> convert) {
        return bytes(body -> convert.apply(body.length == 0 ? Json.NULL : Json.parse(body)));
    }

    static void checkCaller() {
        Fiber.checkStack();
        if (Fiber.isInWorkflowCode()) {
            throw new FlotillaException(ErrorCode.WRONG_STATE, "a workflow function cannot use a client, because every"
                    + " replay would repeat the request; use the workflow context, or move the request into a step");
        }
    }

    <T> CompletableFuture<T> bytes(Function<byte[], T> reader) {
        checkCaller();
        var future = new CompletableFuture<T>();
        ask(future, reader);
        future.whenComplete((value, error) -> withdraw());
        if (frame.name.contains(WAIT)) {
            outcome = future;
            host.waits.add(this);
            future.whenComplete((value, error) -> host.waits.remove(this));
            endIfHeld();
        }
        return future;
    }

    /** Ends a wait for a run that is held until the node closes. A step keeps waiting, as it might record the error. */
    void endIfHeld() {
        if (host.held.isEmpty() || host.held.values().stream().noneMatch(frame.name::contains)) return;
        if (host.works.values().stream().anyMatch(work -> work.runsOn(caller))) return;
        host.callBack(loader, () -> outcome.completeExceptionally(
                new FlotillaException(ErrorCode.STOPPED, "the JVM is exiting; the run continues later")));
    }

    private <T> void ask(CompletableFuture<T> future, Function<byte[], T> reader) {
        host.ask(frame, reply -> host.callBack(loader, () -> {
            try {
                if (reply.kind == Wire.REFUSAL) throw host.errors.restore(Json.wrap(reply.payload));
                if (!isPending.test(reply)) {
                    future.complete(reader.apply(reply.payload));
                } else if (!future.isDone()) {
                    // The library has chosen the ID of an update or an object call if the caller has not.
                    if (frame.payload.length > 0) {
                        body(Json.wrap(frame.payload).with("id", Json.parse(reply.payload).get("id")));
                    }
                    ask(future, reader);
                    if (future.isDone()) withdraw();
                }
            } catch (Throwable e) {
                future.completeExceptionally(e);
            }
        }));
    }

    /** Frees the library's wait if the caller has cancelled the future or let it time out. */
    private void withdraw() {
        host.withdraw(frame.call);
    }

    /** Waits for a future, and throws its exception without a wrapper. */
    static <T> T await(CompletableFuture<T> future) {
        try {
            return future.get();
        } catch (ExecutionException e) {
            throw Errors.rethrow(e.getCause());
        } catch (InterruptedException e) {
            future.cancel(false);
            Thread.currentThread().interrupt();
            throw new CancellationException("the thread was interrupted");
        }
    }

    /** A list or a count that lacks a cluster must not pass for a complete one. */
    static Json whole(Json answer) {
        if (answer.get("unavailable").elements().isEmpty()) return answer;
        throw new FlotillaException(ErrorCode.UNAVAILABLE, "the answer lacks " + answer.get("unavailable"));
    }

    /** Returns the members of all pages, which are fetched as the stream is consumed. */
    static Stream<Json> pages(Host host, String target, String member, String cursor, String first) {
        return pages(host, target, page -> page.get(member).elements(), cursor, first);
    }

    static Stream<Json> pages(Host host, String target, Function<Json, List<Json>> members, String cursor, String first) {
        Iterator<Json> elements = new Iterator<>() {
            private Iterator<Json> page = Collections.emptyIterator();
            private String next = first;
            private boolean hasMore = true;

            @Override
            public boolean hasNext() {
                while (!page.hasNext() && hasMore) {
                    String position = next == null ? "" : "&" + cursor + "=" + Names.escape(next);
                    Json json = whole(await(new Request(host, "GET", target + position).json()));
                    page = members.apply(json).iterator();
                    // Only a stream has "ended". It continues while it has no next position yet.
                    hasMore = json.get("ended").isNull() ? !json.get("next").isNull() : !json.get("ended").isTrue();
                    if (!json.get("next").isNull()) next = json.get("next").asText();
                }
                return page.hasNext();
            }

            @Override
            public Json next() {
                hasNext();
                return page.next();
            }
        };
        return StreamSupport.stream(Spliterators.spliteratorUnknownSize(elements, Spliterator.ORDERED), false);
    }
}
