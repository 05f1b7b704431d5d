package flotilla;

import static flotilla.Fixtures.MOMENT;
import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.settled;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class StrictTest {
    private final List<String> effects = new CopyOnWriteArrayList<>();

    private StepAction effect(String name) {
        return step -> effects.add(name);
    }

    private static RunInfo endOf(Node.Builder builder, Workflow<Void, String> workflow) {
        try (Node node = builder.add(workflow).open()) {
            return settled(start(node, workflow));
        }
    }

    private static Workflow<Void, String> throwing(Throwable error) {
        return workflow("throwing", w -> {
            throw Errors.rethrow(error);
        });
    }

    /** Leaves an open run that has charged, and returns the next deploy, which begins with other code. */
    private Workflow<Void, String> deploy(Path data, Part<WorkflowContext, ?> added) {
        Part<WorkflowContext, String> rest = w -> {
            w.step("charge", effect("charge"));
            w.emit("waits");
            return w.receive(WORD);
        };
        Workflow<Void, String> old = workflow("order", rest);
        try (Node node = Node.builder().data(data).add(old).open()) {
            start(node, old).stream("progress", String.class).findFirst();
        }
        return workflow("order", w -> {
            added.run(w);
            return rest.run(w);
        });
    }

    @Test
    @SuppressWarnings("try")
    void aBugInTheCloseOfAResourcePausesAStrictRunThatContinuesAsNew() {
        Workflow<Void, String> looping = workflow("looping", w -> {
            try (AutoCloseable lock = () -> java.util.Objects.requireNonNull(null, "the lock")) {
                return w.continueAsNew(null);
            }
        });
        assertEquals(RunStatus.PAUSED, endOf(node(), looping.strict()).status());
    }

    @Test
    void aNullPointerOrALinkageErrorPausesAStrictRunAndShowsItsStack() {
        for (Throwable bug : List.of(new NullPointerException(), new NoSuchMethodError("gone"))) {
            RunInfo info = endOf(node(), throwing(bug).strict());
            assertEquals(RunStatus.PAUSED, info.status());
            assertContains(bug.getClass().getSimpleName(), info.reason().orElseThrow());
            assertContains("StrictTest.java", info.reason().orElseThrow());
        }
    }

    @Test
    void aNodeCanMakeAllItsWorkflowsStrict() {
        assertEquals(RunStatus.PAUSED, endOf(node().strictReplay(), throwing(new NullPointerException())).status());
    }

    @Test
    void aBugFailsARunThatIsNotStrictAndAnotherExceptionFailsAStrictOne() {
        assertEquals(RunStatus.FAILED, endOf(node(), throwing(new NullPointerException())).status());
        assertEquals(RunStatus.FAILED, endOf(node(), throwing(new IllegalStateException()).strict()).status());
    }

    @Test
    void aNullPointerOfAStepFailsAStrictRunEvenIfItIsRegistered() {
        Workflow<Void, String> failing = workflow("failing", w -> w.fork(() -> w.step("charge", step -> {
            throw new NullPointerException();
        })).join()).strict();
        assertEquals(RunStatus.FAILED, endOf(node(), failing).status());
        Definition type = ExceptionType.of(NullPointerException.class, NullPointerException::new);
        assertEquals(RunStatus.FAILED, endOf(node(type), failing).status());
    }

    @Test
    void aBugInABranchUndoesNothingAndTheFixedRunCompletes() {
        var isFixed = new AtomicBoolean();
        Workflow<Void, String> order = workflow("order", w -> w.compensating(saga -> {
            saga.undo("refund", effect("refund"));
            Branch<String> other = w.fork(() -> w.compensating(inner -> {
                inner.undo("release", effect("release"));
                return w.receive(WORD);
            }));
            w.sleep(MOMENT);
            return w.fork(() -> (isFixed.get() ? "fixed " : null).trim()).join() + other.join();
        })).strict();
        try (Node node = node(order).open()) {
            Run<String> run = start(node, order);
            assertEquals(RunStatus.PAUSED, settled(run).status());
            isFixed.set(true);
            get(run.resume());
            get(run.signal(WORD, "!"));
            assertEquals("fixed!", get(run.result()));
            assertEquals(List.of(), effects);
        }
    }

    @Test
    void aWrappedBugInsideATimeoutUndoesNothingInItsBranches() {
        Workflow<Void, String> buggy = workflow("buggy", w -> w.withTimeout(Fixtures.DAY, () -> {
            w.fork(() -> w.compensating(saga -> {
                saga.undo("release", effect("release"));
                return w.receive(WORD);
            }));
            w.sleep(MOMENT);
            throw new IllegalStateException("shipping has failed", new NullPointerException());
        }));
        assertEquals(RunStatus.PAUSED, endOf(node(), buggy.strict()).status());
        assertEquals(List.of(), effects);
    }

    record Quote(String coupon) {}

    record Renamed(String voucher) {}

    private static <T> Workflow<Void, String> quoting(Class<T> type, T quote) {
        return workflow("order", w -> {
            w.step("quote", type, step -> quote);
            w.emit("waits");
            return w.receive(WORD);
        });
    }

    @Test
    void aRenamedFieldOfAResultPausesAnyRun(@TempDir Path data) {
        Workflow<Void, String> old = quoting(Quote.class, new Quote("half"));
        try (Node node = Node.builder().data(data).add(old).open()) {
            start(node, old).stream("progress", String.class).findFirst();
        }
        Workflow<Void, String> next = quoting(Renamed.class, null);
        try (Node node = Node.builder().data(data).add(next).open()) {
            Run<String> run = node.run(next, "order");
            get(run.signal(WORD, "done"));
            assertContains("ignores the member 'coupon'", settled(run).reason().orElseThrow());
        }
    }

    @Test
    void aRenamedFieldOfACheckpointPausesAStrictRun() {
        Workflow<Void, String> reading = workflow("reading", w -> {
            w.checkpoint("quote", new Quote("half"));
            return w.latest("quote", Renamed.class).orElseThrow().voucher();
        });
        assertContains("'coupon' of checkpoint", endOf(node(), reading.strict()).reason().orElseThrow());
    }

    @Test
    void aStepThatFailsOnACheckpointPausesAnyRun() {
        Workflow<Void, String> reading = workflow("reading", w -> {
            w.checkpoint("total", 7);
            return w.step("read", String.class, step -> step.latest("total", String.class).orElseThrow());
        });
        assertContains("cannot read a recorded value", endOf(node(), reading).reason().orElseThrow());
    }

    @Test
    void aRenamedFieldOfAnExceptionPausesAnyRun(@TempDir Path data) {
        Workflow<Void, String> order = workflow("order", w -> {
            try {
                w.step("redeem", step -> {
                    throw new IllegalStateException("half");
                });
            } catch (IllegalStateException e) {
                w.emit("waits");
            }
            return w.receive(WORD);
        });
        var old = ExceptionType.of(IllegalStateException.class, Quote.class,
                e -> new Quote(e.getMessage()), quote -> new IllegalStateException(quote.coupon()));
        try (Node node = Node.builder().data(data).add(order, old).open()) {
            start(node, order).stream("progress", String.class).findFirst();
        }
        var next = ExceptionType.of(IllegalStateException.class, Renamed.class,
                e -> new Renamed(e.getMessage()), quote -> new IllegalStateException(quote.voucher()));
        try (Node node = Node.builder().data(data).add(order, next).open()) {
            Run<String> run = node.run(order, "order");
            get(run.signal(WORD, "done"));
            assertContains("'coupon' of the error", settled(run).reason().orElseThrow());
        }
    }

    @Test
    void acceptingABugOnceLetsItUndoAndFailTheRun() {
        Workflow<Void, String> buggy = workflow("buggy", w -> w.compensating(saga -> {
            saga.undo("refund", effect("refund"));
            w.fork(() -> w.compensating(inner -> {
                inner.undo("release", effect("release"));
                return w.receive(WORD);
            }));
            w.sleep(MOMENT);
            throw new NullPointerException();
        })).strict();
        try (Node node = node(buggy).open()) {
            Run<String> run = start(node, buggy);
            assertEquals(RunStatus.PAUSED, settled(run).status());
            get(run.resumeAccepting());
            assertEquals(RunStatus.FAILED, settled(run).status());
            assertEquals(List.of("release", "refund"), effects);
        }
    }

    @Test
    void anInsertedStepPausesAStrictRunUntilItIsAccepted(@TempDir Path data) {
        Workflow<Void, String> next = deploy(data, w -> w.step("verify", Boolean.class, s -> effects.add("verify")));
        try (Node node = Node.builder().data(data).add(next.strict()).open()) {
            Run<String> run = node.run(next, "order");
            get(run.signal(WORD, "done"));
            assertContains("verify", settled(run).reason().orElseThrow());
            get(run.resume());
            assertEquals(RunStatus.PAUSED, settled(run).status());
            assertEquals(List.of("charge"), effects);
            get(run.resumeAccepting());
            assertEquals("done", get(run.result()));
            assertEquals(List.of("charge", "verify"), effects);
        }
    }

    @Test
    void anExceptionDuringAReplayPausesAnyRunUntilItIsAccepted(@TempDir Path data) {
        Workflow<Void, String> next = deploy(data, w -> Integer.parseInt("typo"));
        try (Node node = Node.builder().data(data).add(next).open()) {
            Run<String> run = node.run(next, "order");
            get(run.signal(WORD, "done"));
            assertEquals(RunStatus.PAUSED, settled(run).status());
            get(run.resumeAccepting());
            assertContains("typo", failure(ErrorCode.FAILED, run.result()).getMessage());
        }
    }
}
