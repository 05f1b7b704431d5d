package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.MOMENT;
import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.settled;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;

class ContinueAsNewTest {
    private final List<String> effects = new CopyOnWriteArrayList<>();

    private StepAction effect(String name) {
        return step -> effects.add(name);
    }

    /** Returns the effects of a first execution, which are the same with a replay after every record. */
    private List<String> effectsOf(Part<WorkflowContext, ?> first) {
        Workflow<Void, String> twice = workflow("twice", w -> w.executionNumber() > 1 ? "next" : first.run(w));
        List<List<String>> both = new ArrayList<>();
        for (boolean replays : List.of(false, true)) {
            effects.clear();
            try (Node node = node(twice).replayAlways(replays).open()) {
                Run<String> run = start(node, twice);
                RunInfo info = settled(run);
                assertEquals(RunStatus.COMPLETED, info.status(), info.json().toString());
                assertEquals("next", get(run.result()));
            }
            both.add(List.copyOf(effects));
        }
        assertEquals(both.get(0), both.get(1));
        return both.get(0);
    }

    private Object continueAndClean(WorkflowContext w, String name) {
        return cleaning(w, name, none -> w.continueAsNew(null));
    }

    private Object cleaning(WorkflowContext w, String name, Part<Void, ?> part) {
        try {
            return part.run(null);
        } catch (Exception e) {
            effects.add(name + " caught " + e);
            return "swallowed";
        } finally {
            w.step(name, effect(name));
            w.step(name, effect(name));
        }
    }

    private Object reserveAndWait(WorkflowContext w) {
        return w.compensating(saga -> {
            saga.undo("release", effect("release"));
            try {
                return w.receive(WORD);
            } finally {
                w.shielded(() -> w.step("unlock", effect("unlock")));
            }
        });
    }

    @Test
    void finallyStepsRunAndCatchExceptionDoesNotSwallowIt() {
        assertEquals(List.of("close", "close"), effectsOf(w -> continueAndClean(w, "close")));
    }

    @Test
    void otherBranchesEndWithTheirCleanupAndUndoSteps() {
        assertEquals(List.of("unlock", "release"), effectsOf(w -> {
            w.fork(() -> reserveAndWait(w));
            w.sleep(MOMENT);
            return w.continueAsNew(null);
        }));
    }

    @Test
    void theUndoStepsAroundTheCallAreDropped() {
        assertEquals(List.of("close", "close"), effectsOf(w -> w.compensating(outer -> {
            outer.undo("outer", effect("outer"));
            return w.withTimeout(DAY, () -> w.fork(() -> w.compensating(inner -> {
                inner.undo("inner", effect("inner"));
                return continueAndClean(w, "close");
            })).join());
        })));
    }

    @Test
    void aJoinedBranchCleansUpBeforeTheFunctionDoes() {
        assertEquals(List.of("inner", "inner", "outer", "outer"),
                effectsOf(w -> cleaning(w, "outer", none -> w.fork(() -> continueAndClean(w, "inner")).join())));
    }

    @Test
    void aBranchThatNobodyJoinsEndsTheFunctionsWaitAndFinishesItsCleanup() {
        assertEquals(List.of("inner", "inner"), effectsOf(w -> {
            w.fork(() -> {
                w.fork(() -> continueAndClean(w, "inner"));
                return w.fork(() -> w.sleep(DAY)).join();
            });
            while (true) caught(() -> w.receive(WORD));
        }));
    }

    @Test
    void aPartThatTheFunctionEnteredBesideTheBranchIsCompensated() {
        assertEquals(List.of("unlock", "release", "outer", "outer"), effectsOf(w -> {
            w.fork(() -> {
                w.sleep(MOMENT);
                w.continueAsNew(null);
            });
            return cleaning(w, "outer", none -> reserveAndWait(w));
        }));
    }

    @Test
    void aShieldedPartOfTheFunctionFinishesFirst() {
        assertEquals(List.of("shielded"), effectsOf(w -> {
            w.fork(() -> w.<String>continueAsNew(null));
            w.shielded(() -> {
                w.sleep(MOMENT);
                w.step("shielded", effect("shielded"));
            });
            w.step("after", effect("after"));
            return "returned";
        }));
    }

    @Test
    void anItemOfAMapEndsTheOtherItemsEvenIfFailuresAreTolerated() {
        assertEquals(List.of("unlock", "release", "outer", "outer"), effectsOf(w -> cleaning(w, "outer",
                none -> w.map(List.of(0, 1, 2), MapOptions.defaults().concurrency(2).tolerates(3), item -> {
                    if (item == 0) return reserveAndWait(w);
                    if (item == 2) return w.step("late", Boolean.class, step -> effects.add("late"));
                    w.sleep(MOMENT);
                    return w.continueAsNew(null);
                }))));
    }

    @Test
    void anItemOfAMapRunsItsOwnFinallySteps() {
        assertEquals(List.of("item", "item"), effectsOf(w -> w.map(List.of(0), item -> continueAndClean(w, "item"))));
    }

    @Test
    void noSignalIsLostOrRepeatedWhileExecutionsCleanUp() {
        Workflow<String, String> collector = Workflow.of("collector", 1, String.class, String.class, (text, w) -> {
            String more = text + w.receive(WORD);
            try {
                return more.length() == 10 ? more : w.continueAsNew(more);
            } finally {
                w.step("flush", step -> {});
            }
        });
        try (Node node = node(collector).open()) {
            Run<String> run = get(node.start(collector, "collector", ""));
            for (int i = 0; i < 10; i++) get(run.signal(WORD, "" + i));
            assertEquals("0123456789", get(run.result()));
        }
    }
}
