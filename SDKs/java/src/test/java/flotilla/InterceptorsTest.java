package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.MOMENT;
import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.eventually;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import flotilla.InterceptedCall.Kind;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Function;
import org.junit.jupiter.api.Test;

class InterceptorsTest {
    private static final Update<Void, String> WHO = Update.of("who", Void.class, String.class);
    private static final Query<Void, String> STATE = Query.of("state", Void.class, String.class);
    private static final Workflow<Void, String> WAITS = workflow("waits", w -> w.receive(WORD) + w.headers());

    private final List<String> seen = new CopyOnWriteArrayList<>();

    private Interceptor ends(Kind kind) {
        return call -> call.kind() != kind ? null : error -> seen.add(call.name() + " "
                + (error != null ? error.getClass().getSimpleName() : call.wasEvicted() ? "evicted" : "ok"));
    }

    @Test
    void itSeesEveryKindAndChangesOutgoingHeaders() {
        var parent = workflow("parent", w -> {
            w.answer(STATE, none -> w.headers().toString());
            w.handle(WHO, none -> w.step("look", String.class, step -> step.headers().toString()));
            w.receive(WORD);
            Child<String> child = w.child(WAITS, null, ChildOptions.defaults().id("kid"));
            w.signal(child.id(), WORD, "hi");
            return child.result() + w.headers();
        });
        Interceptor stamp = call -> {
            if (call.sendsHeaders()) {
                call.headers().put("via", call.kind().name());
            } else {
                assertThrows(UnsupportedOperationException.class, () -> call.headers().put("via", ""));
            }
            seen.add((call.isReplaying() ? "again " : "") + call.kind() + " " + call.name() + " " + call.workflowId());
            return null;
        };
        try (Simulation simulation = Simulation.builder().nodes(1).add(parent, WAITS).interceptors(stamp).open()) {
            Run<String> run = start(simulation, parent);
            assertEquals("{via=UPDATE}", get(run.update(WHO, null)));
            assertEquals("{via=START}", get(run.query(STATE, null)));
            get(run.signal(WORD, "go"));
            assertEquals("hi{via=CHILD}{via=START}", get(run.result()));
            assertEquals(Set.of("START parent parent", "WORKFLOW parent parent", "UPDATE who parent", "HANDLER who parent",
                    "STEP look parent", "QUERY state parent", "SIGNAL word parent", "CHILD waits parent",
                    "WORKFLOW waits kid", "SIGNAL word kid"),
                    Set.copyOf(seen.stream().map(line -> line.replace("again ", "")).toList()));
            seen.clear();
            simulation.verifyReplays();
            assertTrue(seen.contains("again HANDLER who parent") && seen.stream().allMatch(line -> line.startsWith("again")));
        }
    }

    @Test
    void theFirstIsOutermostAndSeesTheRefusalOfALaterOne() {
        Function<String, Interceptor> named = name -> call -> {
            seen.add(name);
            if (name.equals("c")) throw new SecurityException("no");
            return error -> seen.add(name + " " + error.getMessage());
        };
        try (Node node = node(WAITS).interceptors(named.apply("a"), named.apply("b"), named.apply("c")).open()) {
            assertThrows(SecurityException.class, () -> start(node, WAITS));
            assertEquals(List.of("a", "b", "c", "b no", "a no"), seen);
            failure(ErrorCode.NOT_FOUND, node.run("waits").describe());
        }
    }

    @Test
    void itSurroundsEachAttemptOfStepsAndUndoStepsOnTheirThread() {
        var local = new ThreadLocal<String>();
        Interceptor context = call -> {
            if (call.kind() != Kind.STEP) return null;
            local.set(call.name());
            return error -> {
                local.remove();
                throw new UnsupportedOperationException("this changes no outcome");
            };
        };
        var saga = workflow("saga", w -> w.compensating(part -> {
            part.undo("refund", step -> seen.add("in " + local.get()));
            return w.step("ship", String.class, Retry.attempts(2).delay(MOMENT), step -> {
                throw new ArithmeticException("in " + local.get());
            });
        }));
        try (Node node = node(saga).interceptors(ends(Kind.STEP), context).open()) {
            assertContains("in ship", failure(ErrorCode.FAILED, start(node, saga).result()).getMessage());
            assertEquals(List.of("ship ArithmeticException", "ship ArithmeticException", "in refund", "refund ok"), seen);
        }
    }

    @Test
    void aHandlersExceptionIsTheWorkflowsFailureButAnEvictionOrAContinuationIsNone() {
        var workflow = workflow("w", w -> {
            if (w.executionNumber() == 1) w.continueAsNew(null);
            w.handle(WORD, Integer::parseInt);
            w.sleep(DAY);
            return null;
        });
        try (Node node = node(workflow).evictAfter(MOMENT).interceptors(ends(Kind.WORKFLOW)).open()) {
            Run<String> run = start(node, workflow);
            eventually(() -> seen.contains("w evicted"));
            get(run.signal(WORD, "one"));
            failure(ErrorCode.FAILED, run.result());
            assertEquals(Set.of("w ok", "w evicted", "w NumberFormatException"), Set.copyOf(seen));
        }
    }

    @Test
    void cancellingAFutureEndsItsCallAndItsRequest() {
        try (Node node = node(WAITS).interceptors(ends(Kind.UPDATE)).open()) {
            start(node, WAITS).update(WHO, null).cancel(false);
            assertEquals(List.of("who CancellationException"), seen);
            assertEquals(Set.of(), node.host.waits);
        }
    }

    @Test
    void removingAnInheritedHeaderIsRefused() {
        var parent = workflow("parent", w -> caught(() -> w.child(WAITS, null)));
        try (Node node = node(parent, WAITS).interceptors(call -> {
            if (call.kind() == Kind.CHILD) call.headers().clear();
            return null;
        }).open()) {
            Run<String> run = get(node.start(parent, "parent", null, StartOptions.defaults().header("secret", "x")));
            assertEquals("INVALID_INPUT", get(run.result()));
        }
    }
}
