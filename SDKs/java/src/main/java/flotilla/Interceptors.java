package flotilla;

import flotilla.InterceptedCall.Kind;
import flotilla.Interceptor.Ending;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** Runs calls inside the interceptors of a handle. The first one is outermost. */
final class Interceptors {
    private final List<Interceptor> all;

    Interceptors(List<Interceptor> all) {
        this.all = List.copyOf(all);
    }

    boolean isEmpty() {
        return all.isEmpty();
    }

    /** Runs a workflow function, a handler or an attempt. */
    <T> T around(Kind kind, String name, Execution execution, Map<String, String> headers, Callable<T> code)
            throws Exception {
        if (all.isEmpty()) return code.call();
        return run(new InterceptedCall(kind, name, execution.workflowId, headers, execution), code);
    }

    /** Makes a workflow's call that sends headers, and returns its VALUE frame. */
    Frame call(Kind kind, String workflowId, Fiber fiber, Frame frame, Json options) {
        if (all.isEmpty()) return fiber.call(frame.options(options));
        var call = new InterceptedCall(
                kind, frame.name, workflowId, Headers.merge(fiber.headers, Headers.of(options)), fiber.execution);
        return run(call, () -> {
            Check.that(call.headers().keySet().containsAll(fiber.headers.keySet()),
                    "an interceptor cannot remove an inherited header; replace its value instead");
            return fiber.call(frame.options(Headers.addTo(options.with("headers", null), call.headers())));
        });
    }

    /** Makes a client's request. The function gets the headers to send. */
    <T> CompletableFuture<T> request(Kind kind, String name, String workflowId, Map<String, String> headers,
            Function<Map<String, String>, CompletableFuture<T>> send) {
        if (all.isEmpty()) return send.apply(headers);
        Request.checkCaller();
        var call = new InterceptedCall(kind, name, workflowId, headers, null);
        Deque<Ending> endings = new ArrayDeque<>();
        Outcome<CompletableFuture<T>> sent = Outcome.of(() -> {
            begin(call, endings);
            return send.apply(call.headers());
        });
        CompletableFuture<T> inner = sent.error() == null ? sent.value() : CompletableFuture.failedFuture(sent.error());
        var outer = new CompletableFuture<T>();
        inner.whenComplete((value, error) -> {
            end(call, endings, Errors.unwrap(error));
            if (error == null) outer.complete(value); else outer.completeExceptionally(error);
        });
        // The caller's cancellation or timeout must withdraw the request.
        outer.whenComplete((value, error) -> {
            if (error == null) inner.complete(value); else inner.completeExceptionally(error);
        });
        return outer;
    }

    private <T> T run(InterceptedCall call, Callable<T> code) {
        Deque<Ending> endings = new ArrayDeque<>();
        Outcome<T> outcome = Outcome.of(() -> {
            begin(call, endings);
            return code.call();
        });
        Execution execution = call.execution;
        Throwable error = Errors.unwrap(outcome.error());
        call.wasEvicted = execution.isOver && (call.kind() != Kind.STEP || Errors.isInterruption(error));
        if (call.wasEvicted || error instanceof Continuation) {
            error = null;
        } else if (call.kind() == Kind.WORKFLOW && execution.handlers != null && execution.handlers.failure != null) {
            // The function itself only sees its cancellation.
            error = execution.handlers.failure;
        }
        end(call, endings, error);
        return outcome.get();
    }

    private void begin(InterceptedCall call, Deque<Ending> endings) throws Exception {
        for (Interceptor interceptor : all) {
            Ending ending = interceptor.begin(call);
            if (ending != null) endings.push(ending);
        }
    }

    private static void end(InterceptedCall call, Deque<Ending> endings, Throwable error) {
        for (Ending ending : endings) {
            try {
                ending.end(error);
            } catch (Throwable e) {
                Log.failure("an interceptor failed after " + call, e);
            }
        }
    }
}
