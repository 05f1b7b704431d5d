package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.eventually;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.outputOf;
import static flotilla.Fixtures.result;
import static flotilla.Fixtures.settled;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletionException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiFunction;
import org.junit.jupiter.api.Test;

class ReplayTest {
    private static final class OverLimit extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    private static final StepAction REFUSE = step -> {
        throw new OverLimit();
    };

    private static Workflow<Void, String> sleepThen(BiFunction<WorkflowContext, Exception, Exception> cleanUp) {
        return workflow("sleeper", w -> {
            try {
                w.step("prepare", step -> {});
                w.sleep(DAY);
                return "woke";
            } catch (RunCancelledException e) {
                throw cleanUp.apply(w, e);
            }
        });
    }

    private static Run<String> cancelled(Node node, Workflow<Void, String> workflow) {
        Run<String> run = start(node, workflow);
        eventually(() -> get(run.history()).toString().contains("prepare"));
        get(run.cancel("test"));
        return run;
    }

    private static RunStatus statusAfterCancel(BiFunction<WorkflowContext, Exception, Exception> cleanUp) {
        Workflow<Void, String> sleeper = sleepThen(cleanUp);
        try (Node node = node(sleeper).open()) {
            return settled(cancelled(node, sleeper)).status();
        }
    }

    @Test
    void aRegisteredExceptionThatNoLongerDecodesPausesTheRunUntilTheCodeIsCorrected() {
        var isChanged = new AtomicBoolean();
        ExceptionType<OverLimit> type = ExceptionType.of(OverLimit.class, message -> {
            if (isChanged.get()) throw new IllegalArgumentException("another format");
            return new OverLimit();
        });
        Workflow<Void, String> paying = workflow("paying", w -> {
            String outcome = caught(() -> w.step("charge", String.class, step -> {
                throw new OverLimit();
            }));
            w.step("deploy", step -> isChanged.set(true));
            return outcome + w.receive(Fixtures.WORD);
        });
        try (Node node = node(paying, type).replayAlways(true).open()) {
            Run<String> run = start(node, paying);
            get(run.signal(Fixtures.WORD, "!"));
            RunInfo info = settled(run);
            assertEquals(RunStatus.PAUSED, info.status());
            assertContains("another format", info.reason().orElseThrow());
            isChanged.set(false);
            get(run.resume());
            assertEquals("OverLimit!", get(run.result()));
        }
    }

    @Test
    void aRegisteredExceptionThatCouldNeverBeDecodedPausesNothing() {
        ExceptionType<OverLimit> type = ExceptionType.of(OverLimit.class, message -> {
            throw new UnsupportedOperationException();
        });
        assertEquals("STEP_FAILED", outputOf(w -> caught(Scopes.callable(() -> w.step("charge", REFUSE))), type));
    }

    @Test
    void aChildResultOrACheckpointOfAnotherTypePausesTheRun() {
        Workflow<Void, String> text = workflow("text", w -> "seven");
        Workflow<Void, String> parent = workflow("parent",
                w -> w.child(Workflow.remote("text", 1, Void.class, Integer.class), null).result());
        Workflow<Void, String> reader = workflow("reader", w -> {
            w.checkpoint("total", "seven");
            return w.latest("total", Integer.class);
        });
        try (Node node = node(text, parent, reader).open()) {
            assertEquals(RunStatus.PAUSED, settled(start(node, parent)).status());
            assertEquals(RunStatus.PAUSED, settled(start(node, reader)).status());
        }
    }

    @Test
    void aRunWhoseExceptionIsCausedByItsCancellationEndsAsCancelled() {
        assertEquals(RunStatus.CANCELLED,
                statusAfterCancel((w, e) -> new IllegalStateException("tool", new CompletionException(e))));
    }

    @Test
    void anUnrelatedExceptionDuringCleanupFailsACancelledRun() {
        assertEquals(RunStatus.FAILED, statusAfterCancel((w, e) -> {
            w.step("release", REFUSE);
            return e;
        }));
    }

    @Test
    void aHistoryThatFailedWithAWrappedCancellationStillReplays() {
        // Version 0.2.0 recorded the wrapper as the run's failure.
        Workflow<Void, String> old = sleepThen((w, e) -> new IllegalStateException("tool"));
        try (Node node = node(old).open(); Replayer replayer =
                Replayer.builder().add(sleepThen((w, e) -> new IllegalStateException("tool", e))).open()) {
            Run<String> run = cancelled(node, old);
            assertEquals(RunStatus.FAILED, settled(run).status());
            assertEquals(Optional.empty(), replayer.mismatch(get(run.history())));
        }
    }

    @Test
    void aStepSharesNoThreadLocalWithTheFunctionOrWithAnotherRun() {
        var local = new InheritableThreadLocal<String>();
        Workflow<Void, String> marking = workflow("marking", w -> {
            local.set("function");
            String inStep = w.step("mark", String.class, step -> {
                String before = local.get();
                local.set("step");
                return before;
            });
            String inFunction = local.get();
            local.remove();
            return inStep + " " + inFunction;
        });
        try (Node node = node(marking).open()) {
            assertEquals("null function", result(node, marking));
            for (int i = 0; i < 20; i++) {
                assertEquals("null function", get(node.start(marking, "run" + i, null).thenCompose(Run::result)));
            }
        }
    }

    @Test
    void aThrownExceptionHasItsStackOnlyDuringAReplay() {
        var errors = new Errors(new Values(new JacksonCodec()), List.of());
        Throwable error = new IllegalStateException("long".repeat(1_000));
        for (int i = 0; i < 5; i++) error = new CompletionException(error);
        String stack = errors.thrown(error, false, true).get("stack").asText();
        assertContains("aThrownExceptionHasItsStackOnlyDuringAReplay", stack);
        assertTrue(stack.length() <= 2_000, stack);
        assertTrue(errors.thrown(error, false, false).get("stack").isNull());
    }
}
