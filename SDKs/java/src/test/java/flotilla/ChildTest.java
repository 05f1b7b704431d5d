package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.outputOf;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;

class ChildTest {
    private final List<String> effects = new CopyOnWriteArrayList<>();
    private final Workflow<Void, String> tidy = workflow("tidy", w -> {
        try {
            w.sleep(DAY);
            return "woke";
        } finally {
            w.sleep(Duration.ofSeconds(1));
            w.step("clean", step -> effects.add("clean"));
        }
    });

    /** Returns the child's cleanup and the outcome of its parent's code, in their order. */
    private List<String> effectsOf(boolean cancelsRun, Part<WorkflowContext, ?> code) {
        var parent = workflow("parent", w -> {
            String outcome = caught(() -> code.run(w));
            w.step("end", step -> effects.add(outcome));
            return null;
        });
        effects.clear();
        try (Simulation simulation = Simulation.builder().nodes(1).add(parent, tidy).open()) {
            Run<String> run = start(simulation, parent);
            if (cancelsRun) {
                simulation.advance(Duration.ofSeconds(1));
                get(run.cancel("test"));
            }
            get(run.result());
            simulation.verifyReplays();
        }
        return effects;
    }

    private String linked(WorkflowContext w) {
        return w.runChild(tidy, null, ChildOptions.defaults().cancelWithCaller());
    }

    @Test
    void cancelWaitsForTheCleanupFromACancelledScopeOrRun() {
        Part<WorkflowContext, String> code = w -> w.withTimeout(Duration.ofHours(1), () -> {
            Child<String> child = w.child(tidy, null);
            try {
                return child.result();
            } finally {
                child.cancel();
            }
        });
        assertEquals(List.of("clean", "TIMED_OUT"), effectsOf(false, code));
        assertEquals(List.of("clean", "CANCELLED"), effectsOf(true, code));
    }

    @Test
    void requestCancelDoesNotWait() {
        // A message may overtake a cancellation that it follows within milliseconds, so the shield fixes their order.
        var slow = workflow("slow", w -> w.shielded(() -> w.receive(WORD)) + " " + caught(() -> w.receive(WORD)));
        assertEquals("later CANCELLED", outputOf(w -> {
            Child<String> child = w.child(slow, null);
            child.requestCancel();
            w.signal(child.id(), WORD, "later");
            String result = child.result();
            child.cancel();
            return result;
        }, slow));
    }

    @Test
    void aTimeoutABranchAndARunWaitForAChildThatIsCancelledWithThem() {
        assertEquals(List.of("clean", "TIMED_OUT"), effectsOf(false, w -> w.withTimeout(Duration.ofSeconds(1), () -> linked(w))));
        assertEquals(List.of("clean", "CANCELLED"), effectsOf(true, this::linked));
        assertEquals(List.of("clean", "branch cancelled"), effectsOf(false, w -> {
            Branch<String> loser = w.fork(() -> linked(w));
            w.sleep(Duration.ofSeconds(1));
            loser.cancel();
            return loser.join();
        }));
    }

    @Test
    void aTimeoutCancelsTwoChildrenInBranches() {
        assertEquals(List.of("clean", "clean", "TIMED_OUT"), effectsOf(false, w -> w.withTimeout(Duration.ofSeconds(1), () -> {
            Branch<String> first = w.fork(() -> linked(w));
            Branch<String> second = w.fork(() -> linked(w));
            return first.join() + second.join();
        })));
    }

    @Test
    void runChildReturnsTheOutput() {
        var quick = workflow("quick", w -> "done");
        assertEquals("done", outputOf(w -> w.runChild(quick, null), quick));
    }

    @Test
    void childRefusesToCancelWithItsCaller() {
        assertEquals(List.of("INVALID_INPUT"), effectsOf(false, w -> w.child(tidy, null, ChildOptions.defaults().cancelWithCaller())));
    }
}
