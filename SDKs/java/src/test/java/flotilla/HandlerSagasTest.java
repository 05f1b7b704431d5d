package flotilla;

import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;

class HandlerSagasTest {
    private static final Signal<String> FAIL = Signal.of("fail", String.class);
    private static final Signal<String> NEVER = Signal.of("never", String.class);
    private static final Update<String, String> ADD = Update.of("add", String.class, String.class);

    private final List<String> effects = new CopyOnWriteArrayList<>();

    private static Simulation simulate(Definition workflow) {
        return Simulation.builder().nodes(1).add(workflow).open();
    }

    @Test
    void aFailedSagaWaitsForItsHandlersBeforeItUndoes() {
        var cart = workflow("cart", w -> w.executionNumber() > 1 ? "" : w.compensating(saga -> {
            saga.undo("first", step -> effects.add("-a"));
            w.handle(FAIL, Integer::parseInt);
            w.handle(ADD, item -> {
                try {
                    return w.receive(NEVER);
                } finally {
                    w.shielded(() -> w.step("reserve", Boolean.class, step -> effects.add("+b")));
                    saga.undo("second", step -> effects.add("-b"));
                }
            });
            if (w.receive(WORD).equals("continue")) w.continueAsNew(null);
            throw new IllegalStateException("declined");
        }));
        for (String end : List.of("error", "cancel", "handler", "continue")) {
            effects.clear();
            try (Simulation simulation = simulate(cart)) {
                Run<String> run = start(simulation, cart);
                get(run.startUpdate(ADD, "b"));
                simulation.advance(Duration.ofSeconds(1));
                if (end.equals("cancel")) get(run.cancel("")); else get(run.signal(end.equals("handler") ? FAIL : WORD, end));
                assertEquals(end.equals("continue"), get(run.result().handle((output, error) -> error == null)), end);
                assertEquals(end.equals("continue") ? "+b -b" : "+b -b -a", String.join(" ", effects), end);
                simulation.verifyReplays();
            }
        }
    }

    @Test
    void theNextAttemptOfNestedSagasGetsTheLaterMessagesAfterACrash() {
        var cart = workflow("cart", w -> {
            for (String attempt : List.of("1", "2")) {
                caught(() -> w.compensating(outer -> {
                    w.compensating(inner -> {
                        w.handle(ADD, item -> {
                            outer.undo("release", step -> effects.add(attempt + item));
                            try {
                                return w.receive(NEVER);
                            } finally {
                                w.shielded(() -> w.receive(WORD));
                            }
                        });
                        return w.receive(FAIL);
                    });
                    throw new FlotillaException(ErrorCode.REJECTED, "declined");
                }));
            }
            return "";
        });
        try (Simulation simulation = simulate(cart)) {
            Run<String> run = start(simulation, cart);
            get(run.startUpdate(ADD, "a"));
            get(run.signal(FAIL, ""));
            get(run.startUpdate(ADD, "b"));
            int node = simulation.runningNodes().get(0);
            simulation.crash(node);
            simulation.restart(node);
            assertEquals(List.of(), effects);
            for (Signal<String> signal : List.of(WORD, FAIL, WORD)) get(run.signal(signal, ""));
            get(run.result());
            assertEquals(List.of("1a", "2b"), effects);
            simulation.verifyReplays();
        }
    }

    @Test
    void aSuccessfulSagaRemovesItsHandlerAndLetsARunningOneFinish() {
        var cart = workflow("cart", w -> {
            for (String attempt : List.of("1", "2")) {
                w.compensating(saga -> {
                    w.handle(ADD, item -> {
                        w.sleep(Duration.ofSeconds(20));
                        saga.undo("release", step -> effects.add(item));
                        return attempt + item;
                    });
                    w.sleep(Duration.ofSeconds(5));
                    return null;
                });
                w.sleep(Duration.ofMinutes(1));
            }
            return "";
        });
        try (Simulation simulation = simulate(cart)) {
            Run<String> run = start(simulation, cart);
            assertEquals("1a", get(run.update(ADD, "a")));
            assertEquals("2b", get(run.update(ADD, "b")));
            get(run.result());
            assertEquals(List.of(), effects);
            simulation.verifyReplays();
        }
    }

    @Test
    void aSagaInsideAShieldRefusesOnlyTheHandlersOfSignals() {
        var cart = workflow("cart", w -> w.shielded(() -> {
            w.handle(WORD, word -> { });
            return w.compensating(saga -> {
                w.handle(ADD, item -> item);
                try {
                    w.handle(FAIL, word -> { });
                    return "accepted";
                } catch (FlotillaException e) {
                    assertEquals(ErrorCode.WRONG_STATE, e.code());
                    return e.getMessage();
                }
            });
        }));
        try (Simulation simulation = simulate(cart)) {
            assertContains("inside a shield", get(start(simulation, cart).result()));
        }
    }

    @Test
    void aHandlerFromOutsideASagaCannotRegisterItsUndoSteps() {
        var cart = workflow("cart", w -> {
            var shared = new AtomicReference<Compensation>();
            w.handle(ADD, item -> {
                shared.get().undo("release", step -> { });
                return item;
            });
            return w.compensating(saga -> {
                shared.set(saga);
                return w.receive(WORD);
            });
        });
        try (Simulation simulation = simulate(cart)) {
            var refusal = failure(ErrorCode.REJECTED, start(simulation, cart).update(ADD, "a"));
            assertContains("register the handler inside", refusal.getMessage());
        }
    }
}
