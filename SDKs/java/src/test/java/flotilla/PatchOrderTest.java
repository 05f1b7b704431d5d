package flotilla;

import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.outputOf;
import static flotilla.Fixtures.settled;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class PatchOrderTest {
    private final List<String> effects = new CopyOnWriteArrayList<>();

    /** Runs parts that become ready in the same turn. */
    private static void together(WorkflowContext w, Action... parts) {
        Stream.of(parts).map(part -> w.fork(part)).toList().forEach(Branch::join);
    }

    private void reserve(WorkflowContext w, AtomicReference<String> seat, String guest) {
        if (seat.compareAndSet(null, guest)) w.step("book", step -> effects.add(guest));
    }

    private Workflow<Void, String> seating(List<String> changes, List<String> taken) {
        return workflow("seating", w -> {
            var seat = new AtomicReference<String>();
            together(w, () -> w.step("greet", step -> {}), () -> {
                for (String change : changes) assertEquals(taken.contains(change), w.patched(change));
                reserve(w, seat, "ann");
            }, () -> reserve(w, seat, "bob"));
            w.emit("waits");
            w.receive(WORD);
            return seat.get();
        });
    }

    private void assertKeepsSeat(Path data, List<String> before, List<String> after) {
        Workflow<Void, String> old = seating(before, before);
        try (Node node = Node.builder().data(data).add(old).open()) {
            start(node, old).stream("progress", String.class).findFirst();
        }
        Workflow<Void, String> next = seating(after, before);
        try (Node node = Node.builder().data(data).add(next).open()) {
            Run<String> run = node.run(next, "seating");
            get(run.signal(WORD, "done"));
            assertEquals("", settled(run).reason().orElse(""));
            assertEquals("ann", get(run.result()));
        }
        assertEquals(List.of("ann"), effects);
    }

    @Test
    void theSameBranchGetsASharedValueAfterAPatchIsAdded(@TempDir Path data) {
        assertKeepsSeat(data, List.of(), List.of("a"));
    }

    @Test
    void theSameBranchGetsASharedValueAfterAPatchIsRemoved(@TempDir Path data) {
        assertKeepsSeat(data, List.of("a"), List.of());
    }

    @Test
    void theSameBranchGetsASharedValueAfterRepeatedPatches(@TempDir Path data) {
        assertKeepsSeat(data, List.of("a"), List.of("b", "a", "a", "b"));
    }

    @Test
    void aConditionDoesNotSeeTheStateAtAPatch() {
        assertEquals("after", outputOf(w -> {
            var state = new AtomicReference<String>();
            var seen = new AtomicReference<String>();
            together(w, () -> seen.set(w.await("state", String.class, state::get)), () -> {
                state.set("between");
                w.patched("change");
                state.set("after");
            });
            return seen.get();
        }));
    }

    @Test
    void otherBranchesContinueAfterAPatchWithAnInvalidName() {
        assertEquals("[refused, sibling]", outputOf(w -> {
            var order = new ArrayList<String>();
            together(w, () -> {
                assertThrows(FlotillaException.class, () -> w.patched("x".repeat(5_000)));
                order.add("refused");
            }, () -> order.add("sibling"));
            return order;
        }));
    }

    @Test
    void aPatchThatVersion020HasRecordedLetsOtherBranchesRun() {
        Workflow<Void, String> asking = workflow("asking", w -> {
            for (int i = 0; i < 2; i++) {
                together(w, () -> effects.add("" + w.patched("change")), () -> effects.add("sibling"));
            }
            return w.step("last", String.class, step -> "done");
        });
        try (Node node = node(asking).open(); Replayer replayer = Replayer.builder().add(asking).open()) {
            Run<String> run = start(node, asking);
            get(run.result());
            Json history = get(run.history());
            for (boolean answer : List.of(false, true)) {
                effects.clear();
                replayer.verify(history.with("events", history.get("events").elements().stream()
                        .map(event -> "$patched/change".equals(event.get("name").asText())
                                ? event.with("fingerprint", null).with("value", answer) : event)
                        .toList()));
                assertEquals(List.of("sibling", "" + answer, "sibling", "" + answer), effects);
            }
        }
    }
}
