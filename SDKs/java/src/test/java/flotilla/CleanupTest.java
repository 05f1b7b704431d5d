package flotilla;

import static flotilla.Fixtures.eventually;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.settled;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;

class CleanupTest {
    private interface Code {
        void run(WorkflowContext w) throws Exception;
    }

    private static final Signal<String> WORD = Signal.of("word", String.class);
    private static final Workflow<Void, String> BLOCKED = workflow("blocked", w -> w.receive(WORD));

    private final List<String> effects = new CopyOnWriteArrayList<>();
    private final AtomicBoolean isInLastStep = new AtomicBoolean();

    private void effect(WorkflowContext w, String name) {
        w.step(name, step -> effects.add(name));
    }

    private void last(WorkflowContext w) {
        w.step("last", step -> {
            isInLastStep.set(true);
            eventually(step::isRunCancelled);
        });
    }

    /** Cancels the run during its call of {@code last}, with and without a replay after each record. */
    private void assertCancelled(List<String> expected, Code code) {
        Workflow<Void, String> workflow = workflow("cleaning", w -> {
            code.run(w);
            effect(w, "after");
            return "ran";
        });
        for (boolean replaysAlways : List.of(false, true)) {
            effects.clear();
            isInLastStep.set(false);
            try (Node node = node(workflow, BLOCKED).replayAlways(replaysAlways).open()) {
                Run<String> run = start(node, workflow);
                eventually(isInLastStep::get);
                get(run.signal(WORD, "block"));
                get(run.cancel("test"));
                assertEquals(RunStatus.CANCELLED, settled(run).status());
                assertEquals(expected, effects);
            }
        }
    }

    @Test
    void stepsInFinallyBlocksRunIfTheCancelArrivedDuringTheLastStep() {
        assertCancelled(List.of("first", "second", "timed", "shielded"), w -> {
            try {
                try {
                    last(w);
                } catch (StepFailedException e) {
                    effect(w, "caught");
                } finally {
                    effect(w, "first");
                    effect(w, "second");
                }
            } finally {
                w.withTimeout(Fixtures.DAY, () -> w.step("timed", Boolean.class, step -> effects.add("timed")));
                w.shielded(() -> effect(w, "shielded"));
            }
        });
    }

    @Test
    @SuppressWarnings("try")
    void aStepInTheCloseOfAResourceRunsToo() {
        assertCancelled(List.of("unlock"), w -> {
            try (AutoCloseable lock = () -> effect(w, "unlock")) {
                last(w);
            }
        });
    }

    @Test
    void cancellingChildrenInCleanupLeavesTheCancellationToTheNextCall() {
        assertCancelled(List.of("unlock"), w -> {
            var children = List.of(w.child(BLOCKED, null), w.child(BLOCKED, null));
            try {
                last(w);
            } finally {
                children.forEach(Child::cancel);
                effect(w, "unlock");
            }
        });
    }

    @Test
    void waitingForABlockedHandlerInCleanupLeavesTheCancellationToTheNextCall() {
        assertCancelled(List.of("unlock"), w -> {
            w.handle(WORD, word -> w.await("never", () -> false));
            try {
                last(w);
            } finally {
                w.awaitHandlers();
                effect(w, "unlock");
            }
        });
    }

    @Test
    void cleanupGetsPastItsWaitsAfterAHandlerHasFailed() {
        Workflow<Void, String> workflow = workflow("cleaning", w -> {
            Child<String> child = w.child(BLOCKED, null);
            w.handle(WORD, word -> {
                w.await("failure", () -> word.equals("fail"));
                throw new Exception(word);
            });
            try {
                return child.result();
            } finally {
                child.cancel();
                w.awaitHandlers();
                effect(w, "unlock");
            }
        });
        for (boolean replaysAlways : List.of(false, true)) {
            effects.clear();
            try (Node node = node(workflow, BLOCKED).replayAlways(replaysAlways).open()) {
                Run<String> run = start(node, workflow);
                get(run.signal(WORD, "block"));
                get(run.signal(WORD, "fail"));
                assertEquals(RunStatus.FAILED, settled(run).status());
                assertEquals(List.of("unlock"), effects);
            }
        }
    }

    @Test
    void aStepInTheTryBlockGetsTheCancellation() {
        assertCancelled(List.of("unlock"), w -> {
            last(w);
            try { effect(w, "charge"); } finally { effect(w, "unlock"); }
        });
    }

    @Test
    void aFinallyBlockWithoutALineOfItsOwnIsCleanup() {
        assertCancelled(List.of("unlock"), w -> { try { last(w); } finally { effect(w, "unlock"); } });
    }

    @Test
    void onlyTheFinallyBlockCountsAsCleanup() {
        // The locals move the stored exception to a slot that needs an operand.
        long a = System.nanoTime();
        double b = a * 0.123456789;
        synchronized (effects) {
            assertFalse(Cleanup.isRunning());
        }
        try {
            assertFalse(Cleanup.isRunning());
            throw new IllegalStateException(a + " " + b);
        } catch (IllegalStateException e) {
            assertFalse(Cleanup.isRunning());
        } finally {
            assertTrue(Cleanup.isRunning());
        }
        assertFalse(Cleanup.isRunning());
    }
}
