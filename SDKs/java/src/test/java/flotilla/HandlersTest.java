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
import static flotilla.Fixtures.outputOf;
import static flotilla.Fixtures.settled;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class HandlersTest {
    record Item(String name, String unit) {
        Item {
            if (unit == null) unit = "piece";
        }
    }

    private static final Signal<Integer> NUMBER = Signal.of("number", Integer.class);
    private static final Update<Integer, Integer> ADD = Update.of("add", Integer.class, Integer.class);
    private static final Definition ERROR = ExceptionType.of(ArithmeticException.class, ArithmeticException::new);

    private static final Workflow<Void, String> SUM = workflow("sum", w -> {
        var total = new AtomicInteger();
        w.handle(NUMBER, value -> total.addAndGet(w.step("add", Integer.class, step -> value)));
        w.handle(ADD, amount -> {
            if (amount == 0) w.now();
            if (amount < 0) throw new ArithmeticException("negative " + w.headers());
        }, amount -> {
            w.step("book", step -> { });
            if (amount > 99) throw new ArithmeticException("too much");
            return total.addAndGet(amount);
        });
        w.receive(WORD);
        w.awaitHandlers();
        return total;
    });

    private final List<String> effects = new CopyOnWriteArrayList<>();

    private static void verifyReplay(Run<String> run, Definition workflow) {
        try (Replayer replayer = Replayer.builder().add(workflow, ERROR).open()) {
            replayer.verify(get(run.history()));
        }
    }

    private static String finish(Run<String> run) {
        get(run.signal(WORD, "end"));
        return get(run.result());
    }

    /** Waits in a saga until it is cancelled. */
    private Integer reserve(WorkflowContext w, String name) {
        return w.compensating(saga -> {
            saga.undo("release", step -> effects.add("release " + name));
            w.checkpoint(name, true);
            w.sleep(DAY);
            return 0;
        });
    }

    @Test
    void aSenderGetsTheResultOrTheOwnExceptionOfAHandlerOrAValidator() {
        for (boolean replays : List.of(false, true)) {
            try (Node node = node(SUM, ERROR).replayAlways(replays).open()) {
                Run<String> run = start(node, SUM).withHeaders(Map.of("user", "ann"));
                assertEquals(5, get(run.update(ADD, 5)));
                Map.of(-1, "negative {user=ann}", 100, "too much").forEach((amount, message) -> {
                    Throwable cause = failure(ErrorCode.REJECTED, run.update(ADD, amount)).getCause();
                    assertEquals(message, assertInstanceOf(ArithmeticException.class, cause).getMessage());
                });
                assertContains("may only read", failure(ErrorCode.REJECTED, run.update(ADD, 0)).getMessage());
                for (Json input : List.of(Json.NULL, Json.of("five"))) {
                    failure(ErrorCode.REJECTED, run.update(Update.of("add", Json.class, Json.class), input));
                    get(run.signal(Signal.of("number", Json.class), input));
                }
                get(run.signal(NUMBER, 2));
                assertEquals("7", finish(run));
                verifyReplay(run, SUM);
            }
        }
    }

    @Test
    void anInvalidUpdateFailsItsStartAndLeavesNoRecord() {
        try (Simulation simulation = Simulation.builder().nodes(1).add(SUM, ERROR).open()) {
            Run<String> run = start(simulation, SUM);
            get(run.update(ADD, 1));
            failure(ErrorCode.REJECTED, run.startUpdate(ADD, -1, "bad"));
            failure(ErrorCode.NOT_FOUND, run.getUpdate(ADD, "bad").result());
        }
    }

    @Test
    void updatesThatPrecedeTheirHandlerAreValidatedAndAnsweredLater() {
        var late = workflow("late", w -> {
            w.receive(WORD);
            return SUM.function.run(null, w);
        });
        try (Node node = node(late, ERROR).open()) {
            Run<String> run = start(node, late);
            UpdateHandle<Integer> bad = get(run.withHeaders(Map.of("user", "bob")).startUpdate(ADD, -1));
            UpdateHandle<Integer> calling = get(run.startUpdate(ADD, 0));
            assertEquals("a/b &c", get(run.startUpdate(ADD, 3, "a/b &c")).id());
            get(run.signal(WORD, "begin"));
            assertEquals("negative {user=bob}", failure(ErrorCode.REJECTED, bad.result()).getCause().getMessage());
            assertContains("may only read", failure(ErrorCode.REJECTED, calling.result()).getMessage());
            assertEquals("3", finish(run));
            assertEquals(3, get(node.run("late").getUpdate(ADD, "a/b &c").result()));
            verifyReplay(run, late);
        }
    }

    @Test
    void aSecondHandlerOfANameIsRefusedAtOnce() {
        assertEquals("DUPLICATE_STEP", outputOf(w -> {
            w.handle(WORD, word -> { });
            w.handle(Update.of("word", Void.class, Void.class), none -> null);
            return caught(Scopes.callable(() -> w.handle(WORD, word -> { })));
        }));
    }

    @Test
    void aHandlerCanNeitherWaitForHandlersNorContinueAsNew() {
        assertEquals("[WRONG_STATE, WRONG_STATE]", outputOf(w -> {
            List<String> codes = new ArrayList<>();
            w.handle(WORD, word -> {
                codes.add(caught(Scopes.callable(w::awaitHandlers)));
                codes.add(caught(() -> w.continueAsNew(null)));
            });
            w.signal(w.workflowId(), WORD, "go");
            w.await("tried", () -> codes.size() == 2);
            return codes;
        }));
    }

    @Test
    void aHandlerOutlivesItsScopeAndIsCancelledWithTheFunction() {
        var workflow = workflow("outlives", w -> {
            w.fork(() -> w.withTimeout(DAY, () -> {
                w.handle(ADD, amount -> reserve(w, "update"));
                w.handle(NUMBER, value -> {
                    try {
                        reserve(w, "signal");
                    } catch (Exception e) {
                        throw new IllegalStateException(e);
                    }
                });
            })).join();
            return w.receive(WORD);
        });
        try (Node node = node(workflow).open()) {
            Run<String> run = start(node, workflow);
            UpdateHandle<Integer> update = get(run.startUpdate(ADD, 1));
            get(run.signal(NUMBER, 1));
            for (String key : List.of("update", "signal")) get(run.checkpoint(key, Boolean.class));
            assertEquals("end", finish(run));
            assertEquals(List.of("release signal", "release update"), effects.stream().sorted().toList());
            assertContains("has not answered", failure(ErrorCode.WRONG_STATE, update.result()).getMessage());
            verifyReplay(run, workflow);
        }
    }

    @Test
    void theUpdateThatEndsTheFunctionKeepsItsAnswer() {
        var workflow = workflow("last", w -> {
            var total = new AtomicInteger();
            w.handle(ADD, total::addAndGet);
            w.await("added", () -> total.get() > 0);
            return total;
        });
        try (Node node = node(workflow).open()) {
            Run<String> run = start(node, workflow);
            assertEquals(4, get(run.update(ADD, 4)));
            assertEquals("4", get(run.result()));
        }
    }

    @Test
    void aSignalHandlersExceptionFailsTheRunAfterTheFunctionsCleanup() {
        var workflow = workflow("fails", w -> {
            w.handle(NUMBER, value -> {
                throw new ArithmeticException("odd");
            });
            try {
                return w.fork(() -> reserve(w, "branch")).join();
            } finally {
                w.step("unlock", step -> effects.add("unlock"));
            }
        });
        for (boolean replays : List.of(false, true)) {
            effects.clear();
            try (Node node = node(workflow, ERROR).replayAlways(replays).open()) {
                Run<String> run = start(node, workflow);
                get(run.checkpoint("branch", Boolean.class));
                get(run.signal(NUMBER, 1));
                assertInstanceOf(ArithmeticException.class, failure(ErrorCode.FAILED, run.result()).getCause());
                assertEquals(List.of("release branch", "unlock"), effects);
                verifyReplay(run, workflow);
            }
        }
    }

    @Test
    void aRetryRedoesTheFailedStepOfASignalsHandler() {
        var divisor = new AtomicInteger();
        var workflow = workflow("retried", w -> {
            var result = new AtomicInteger();
            w.handle(NUMBER, value -> result.set(w.step("divide", Integer.class, step -> value / divisor.get())));
            w.await("divided", () -> result.get() > 0);
            return result;
        });
        try (Node node = node(workflow).open()) {
            Run<String> run = start(node, workflow);
            get(run.signal(NUMBER, 6));
            failure(ErrorCode.FAILED, run.result());
            divisor.set(2);
            get(run.retry());
            assertEquals("3", get(run.result()));
        }
    }

    @Test
    void aCancellationReachesAFunctionThatWaitsForHandlersAndLeavesThemRegistered() {
        var workflow = workflow("cancelled", w -> {
            w.handle(NUMBER, value -> reserve(w, "handler"));
            w.handle(ADD, amount -> amount + 1);
            w.receive(WORD);
            w.checkpoint("waits", true);
            w.checkpoint("heard", caught(Scopes.callable(w::awaitHandlers)));
            w.awaitHandlers();
            return w.receive(WORD);
        });
        try (Node node = node(workflow).open()) {
            Run<String> run = start(node, workflow);
            get(run.signal(NUMBER, 1));
            get(run.checkpoint("handler", Boolean.class));
            get(run.signal(WORD, "wait"));
            get(run.checkpoint("waits", Boolean.class));
            get(run.cancel("test"));
            assertEquals("CANCELLED", get(run.checkpoint("heard", String.class)));
            assertEquals(2, get(run.update(ADD, 1)));
            assertEquals("end", finish(run));
            assertEquals(List.of("release handler"), effects);
            verifyReplay(run, workflow);
        }
    }

    @Test
    void aBugPausesAStrictRunBeforeAHandlerCompensates() {
        var workflow = workflow("strict", w -> {
            w.handle(NUMBER, value -> reserve(w, "handler"));
            w.handle(ADD, amount -> {
                throw new NullPointerException("handler");
            });
            throw new NullPointerException(w.receive(WORD));
        }).strict();
        try (Node node = node(workflow).open()) {
            for (String place : List.of("handler", "function")) {
                Run<String> run = get(node.start(workflow, place, null));
                get(run.signal(NUMBER, 1));
                get(run.checkpoint("handler", Boolean.class));
                if (place.equals("handler")) get(run.startUpdate(ADD, 1)); else get(run.signal(WORD, place));
                assertEquals(RunStatus.PAUSED, settled(run).status());
                assertContains("NullPointerException: " + place, settled(run).reason().orElseThrow());
            }
            assertEquals(List.of(), effects);
        }
    }

    @Test
    void aHandlerThatFailsOnlyInAReplayPausesTheRun() {
        var isBroken = new AtomicBoolean();
        var workflow = workflow("deployed", w -> {
            Part<Integer, Integer> handler = amount -> {
                if (isBroken.get()) throw new IllegalStateException("new code");
                w.step("book", step -> { });
                return reserve(w, "handler");
            };
            w.handle(ADD, handler);
            w.handle(NUMBER, handler::run);
            return reserve(w, "function");
        });
        try (Node node = node(workflow).evictAfter(MOMENT).open()) {
            for (String kind : List.of("update", "signal")) {
                isBroken.set(false);
                Run<String> run = get(node.start(workflow, kind, null));
                if (kind.equals("update")) get(run.startUpdate(ADD, 1)); else get(run.signal(NUMBER, 1));
                get(run.checkpoint("handler", Boolean.class));
                get(run.pause("deploy"));
                eventually(node.host.executions::isEmpty);
                isBroken.set(true);
                get(run.resume());
                assertEquals(RunStatus.PAUSED, settled(run).status(), kind);
                assertEquals(List.of(), effects, kind);
            }
        }
    }

    @Test
    void anEvictionEndsTheThreadsOfHandlers() {
        List<Thread> threads = new CopyOnWriteArrayList<>();
        var workflow = workflow("evicted", w -> {
            threads.add(Thread.currentThread());
            w.handle(ADD, amount -> {
                threads.add(Thread.currentThread());
                return amount + w.receive(NUMBER);
            });
            return w.receive(WORD);
        });
        try (Node node = node(workflow).evictAfter(MOMENT).open()) {
            Run<String> run = start(node, workflow);
            UpdateHandle<Integer> update = get(run.startUpdate(ADD, 1));
            eventually(() -> threads.size() > 1 && threads.stream().noneMatch(Thread::isAlive));
            get(run.signal(NUMBER, 2));
            assertEquals(3, get(update.result()));
        }
    }

    @Test
    void aMessageWhoseDefaultsAreRecordedIsNotOvertaken() {
        assertEquals("[a, b]", outputOf(w -> {
            for (Json item : List.of(Json.object("name", "a"), Json.object("name", "b", "unit", "box"))) {
                w.signal(w.workflowId(), Signal.of("item", Json.class), item);
            }
            List<String> names = new ArrayList<>();
            w.handle(Signal.of("item", Item.class), item -> names.add(item.name()));
            w.await("both", () -> names.size() == 2);
            return names;
        }));
    }

    @Test
    void handlersDoNotNestAndLoseNoMessageAtTheSuggestedContinuation() {
        int count = 100;
        var workflow = Workflow.of("many", 1, Integer.class, String.class, (carried, w) -> {
            // Cancelled waits are the cheapest calls that count towards a long history.
            w.withTimeout(MOMENT, () -> {
                for (int i = 0; carried == 0 && i < 1_950; i++) caught(() -> w.receive(WORD));
            });
            var total = new AtomicInteger(carried);
            w.handle(NUMBER, value -> {
                assertEquals(0, w.execution.fiber().scope.outer.number);
                total.addAndGet(value);
            });
            w.await("done", () -> total.get() == count || w.shouldContinueAsNew());
            w.stopAndAwaitHandlers();
            return w.shouldContinueAsNew() ? w.continueAsNew(total.get()) : total + " in " + w.executionNumber();
        });
        try (Node node = node(workflow).open()) {
            Run<String> run = get(node.start(workflow, "many", 0));
            for (int i = 0; i < count; i++) get(run.signal(NUMBER, 1));
            assertEquals(count + " in 2", get(run.result()));
        }
    }
}
