package guides;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import flotilla.BulkRequest;
import flotilla.Child;
import flotilla.ChildOptions;
import flotilla.InterceptedCall;
import flotilla.Interceptor;
import flotilla.Node;
import flotilla.Retry;
import flotilla.Run;
import flotilla.RunFilter;
import flotilla.Signal;
import flotilla.StartOptions;
import flotilla.Update;
import flotilla.Workflow;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

/** The Java snippets on handlers, headers, interceptors and related features. See {@link StepsTest}. */
class HandlersTest extends Shop {
    static final class Throttled extends RuntimeException {
        private static final long serialVersionUID = 1;

        Duration retryAfter() {
            return Duration.ofHours(1);
        }
    }

    private static final Signal<String> ADD_ITEM = Signal.of("add_item", String.class);
    private static final Update<String, Integer> REMOVE_ITEM = Update.of("remove_item", String.class, Integer.class);
    private static final Signal<Boolean> CLOSE = Signal.of("close", Boolean.class);
    private static final ThreadLocal<String> TENANT = new ThreadLocal<>();
    private static final Workflow<String, String> FETCH_QUOTE =
            Workflow.of("quote", 1, String.class, String.class, (order, w) -> w.receive(ADD_ITEM));

    @Test
    void handlersFillACart() {
        Run<String> run = start((order, w) -> {
            // snippet: handlers
            List<String> items = new ArrayList<>();
            w.handle(ADD_ITEM, item -> items.add(item));
            w.handle(REMOVE_ITEM, item -> { // The validator.
                if (!items.contains(item)) throw new IllegalArgumentException("not in the cart");
            }, item -> {
                items.remove(item);
                w.step("release", step -> release(item));
                return items.size();
            });
            w.receive(CLOSE);
            w.awaitHandlers();
            // end snippet
            return items.toString();
        });
        for (String item : List.of("kettle", "cup")) run.signal(ADD_ITEM, item).join();
        // snippet: start_update
        String id = run.startUpdate(REMOVE_ITEM, "kettle").join().id();
        int left = run.getUpdate(REMOVE_ITEM, id).result().join(); // Later, in any process.
        // end snippet
        assertEquals(1, left);
        run.signal(CLOSE, true).join();
        assertEquals("[cup]", run.result().join());
    }

    @Test
    void aShortHistoryDoesNotContinue() {
        Run<String> run = start((state, w) -> {
            // snippet: facts
            Instant due = w.scheduledAt().orElse(w.startedAt());
            // end snippet
            w.checkpoint("stage", due.toString());
            w.await("long", w::shouldContinueAsNew);
            w.stopAndAwaitHandlers();
            return w.continueAsNew(state);
        });
        // snippet: await_checkpoint
        String stage = run.checkpoint("stage", String.class).orTimeout(1, TimeUnit.MINUTES).join();
        // end snippet
        assertEquals(run.describe().join().startedAt().toString(), stage);
    }

    @Test
    void anInterceptorGivesStepsTheirTenant() {
        var checkout = Workflow.of("checkout", 1, String.class, String.class,
                (order, w) -> w.receive(ADD_ITEM) + " for " + w.step("look", String.class, step -> TENANT.get()));
        // snippet: interceptor
        Interceptor tenants = call -> {
            if (call.kind() != InterceptedCall.Kind.STEP) return null;
            TENANT.set(call.headers().get("tenant"));
            return error -> TENANT.remove();
        };
        Node.Builder builder = Node.builder().interceptors(tenants);
        // end snippet
        try (Node node = builder.inMemory().add(checkout).open()) {
            // snippet: headers
            Run<String> run = node.start(checkout, "order-17", "kettle", StartOptions.defaults().header("tenant", "acme")).join();
            run.withHeaders(Map.of("user", "ann")).signal(ADD_ITEM, "cup").join();
            // The run reads them with w.headers() or step.headers().
            // end snippet
            assertEquals("cup for acme", run.result().join());
        }
    }

    @Test
    void childrenAreCancelled() {
        Run<String> run = start((order, w) -> {
            // snippet: cancel_child
            Child<String> child = w.child(FETCH_QUOTE, order);
            child.cancel(); // Waits for its cleanup. requestCancel() does not.

            ChildOptions options = ChildOptions.defaults().cancelWithCaller();
            String quote = w.withTimeout(Duration.ofMinutes(5), () -> w.runChild(FETCH_QUOTE, order, options));
            // end snippet
            return quote;
        }, FETCH_QUOTE);
        assertThrows(CompletionException.class, run.result()::join);
        assertEquals(List.of("CANCELLED", "CANCELLED"),
                node.list(RunFilter.all().type("quote")).map(info -> info.status().name()).toList());
    }

    @Test
    void anErrorChoosesItsDelay() {
        // snippet: retry_after
        Retry retry = Retry.attempts(5).retryAfter(error -> error instanceof Throttled t ? t.retryAfter() : null);
        // end snippet
        Run<String> run = start((order, w) -> {
            w.step("call", retry, step -> {
                if (step.attempt() == 1) throw new Throttled();
            });
            return Duration.between(w.startedAt(), w.now()).toHours() + " h";
        });
        assertEquals("1 h", run.result().join());
    }

    @Test
    void aBatchIsCancelled() {
        start((order, w) -> order, FETCH_QUOTE);
        node.start(FETCH_QUOTE, "quote", "cup", StartOptions.defaults().attribute("batch", "7")).join();
        BulkRequest request = BulkRequest.cancel(RunFilter.all().attribute("batch", "7"));
        long total = node.bulk().count(request).join().total();
        node.bulk().start("cancel-batch-7", request).join();
        long done = node.bulk().result("cancel-batch-7").join().done();
        long pruned = node.prune(Duration.ofDays(30)).join();
        assertEquals(List.of(1L, 1L, 0L), List.of(total, done, pruned));
    }

    @Test
    void handlersTakeTurns() {
        Run<String> run = start((order, w) -> {
            var trace = new StringBuilder();
            Consumer<String> pack = item -> {
                trace.append(item);
                w.sleep(Duration.ofHours(1));
                trace.append(item);
            };
            // snippet: turns
            List<Object> line = new ArrayList<>();
            w.handle(ADD_ITEM, item -> {
                Object turn = new Object();
                line.add(turn);
                try {
                    w.await("turn", () -> line.get(0) == turn);
                    pack.accept(item);
                } finally {
                    line.remove(turn);
                }
            });
            // end snippet
            w.sleep(Duration.ofDays(1));
            return trace.toString();
        });
        for (String item : List.of("a", "b", "c")) run.signal(ADD_ITEM, item).join();
        assertEquals("aabbcc", run.result().join());
    }
}
