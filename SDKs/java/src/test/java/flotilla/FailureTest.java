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
import static flotilla.Fixtures.result;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class FailureTest {
    private static final class Hostile extends RuntimeException {
        private static final long serialVersionUID = 1;

        @Override
        public String getMessage() {
            throw new IllegalStateException();
        }
    }

    private static final class Refused extends RuntimeException {
        private static final long serialVersionUID = 1;

        Refused(String message) {
            super(message);
        }
    }

    private static final Workflow<Void, String> HEALTHY =
            workflow("healthy", w -> w.step("s", String.class, s -> "ok"));

    private static int recurse(int depth) {
        return recurse(depth + 1) + 1;
    }

    /** Overflows the stack while it makes calls, so that the overflow would fall inside the SDK. */
    private static int recurseThrough(Runnable call, int depth) {
        if (depth % 50 == 0) call.run();
        return recurseThrough(call, depth + 1) + 1;
    }

    @Test
    void whateverUserCodeThrowsFailsItsRunOrItsStepAndNeverTheNode() {
        Map<String, Callable<Object>> faults = Map.of(
                "NullPointerException", () -> System.getProperty("no such property").length(),
                "StackOverflowError", () -> recurse(0),
                "OutOfMemoryError", () -> new long[Integer.MAX_VALUE - 8].length,
                "InterruptedException", () -> {
                    Thread.currentThread().interrupt();
                    return new LinkedBlockingQueue<>().take();
                },
                "CancellationException", () -> {
                    throw new CancellationException();
                },
                "Hostile", () -> {
                    throw new Hostile();
                });
        Workflow<String, Object> direct = Workflow.of("direct", 1, String.class, Object.class,
                (fault, w) -> w.fork(faults.get(fault)).join());
        Workflow<String, String> inStep = Workflow.of("in_step", 1, String.class, String.class, (fault, w) ->
                assertThrows(StepFailedException.class, () -> w.step("s", step -> faults.get(fault).call()))
                        .failure().orElseThrow().type());
        try (Node node = node(direct, inStep, HEALTHY).open()) {
            for (String fault : faults.keySet()) {
                var error = failure(ErrorCode.FAILED, node.start(direct, fault, fault).thenCompose(Run::result));
                assertEquals(fault, error.failure().orElseThrow().type());
                assertEquals(fault, get(node.start(inStep, "step " + fault, fault).thenCompose(Run::result)));
            }
            assertEquals("ok", result(node, HEALTHY));
        }
    }

    @Test
    void aStackOverflowAmongCallsFailsOnlyItsRun() {
        Workflow<Void, String> inFunction = workflow("function", w -> recurseThrough(w::attributes, 0));
        Workflow<Void, String> inStep =
                workflow("step", w -> w.step("s", Integer.class, s -> recurseThrough(s::attributes, 0)));
        try (Node node = node(inFunction, inStep, HEALTHY).open()) {
            for (Workflow<Void, String> deep : List.of(inFunction, inStep)) {
                assertContains("StackOverflowError", failure(ErrorCode.FAILED, start(node, deep).result())
                        .getMessage());
            }
            assertEquals("ok", result(node, HEALTHY));
        }
    }

    @Test
    void aRegisteredExceptionComesBackAsItselfOrAsTheCause() {
        ExceptionType<Refused> refused = ExceptionType.of(Refused.class, Refused::new);
        StepAction refuse = step -> CompletableFuture.failedFuture(new Refused("funds")).join();
        Workflow<Void, String> paying = workflow("paying", w -> {
            assertEquals("funds", assertThrows(Refused.class, () -> w.step("plain", refuse)).getMessage());
            var error = assertThrows(StepFailedException.class, () -> w.step("retried", Retry.attempts(2), refuse));
            throw assertInstanceOf(Refused.class, error.getCause());
        });
        try (Node node = node(paying, refused).replayAlways(true).open()) {
            Throwable cause = failure(ErrorCode.FAILED, start(node, paying).result()).getCause();
            assertEquals("funds", assertInstanceOf(Refused.class, cause).getMessage());
        }
    }

    @Test
    void badValuesNamesAndDurationsFailTheirCall() {
        List<Object> cycle = new ArrayList<>();
        cycle.add(cycle);
        Function<Integer, Object> nested = depth -> {
            Object value = 1;
            for (int i = 0; i < depth; i++) value = List.of(value);
            return value;
        };
        assertEquals(
                List.of("STEP_FAILED", "STEP_FAILED", "UNENCODABLE", "UNENCODABLE", "RESULT_TOO_LARGE", "INVALID_NAME",
                "INVALID_NAME", "NullPointerException", "INVALID_INPUT", "TIMED_OUT", "Optional.empty").toString(),
                outputOf(w -> List.of(
                        caught(() -> w.step("nan", Double.class, Retry.forever(), step -> Double.NaN)),
                        caught(() -> w.step("opaque", Object.class, Retry.forever(), step -> new Object())),
                        caught(() -> w.step("cycle", Object.class, step -> cycle)),
                        caught(() -> w.step("deep", Object.class, step -> nested.apply(900))),
                        caught(() -> w.step("huge", String.class, step -> "x".repeat(5 << 20))),
                        caught(() -> w.step("", String.class, step -> "")),
                        caught(() -> w.step("$" + "\0".repeat(100_000), String.class, step -> "")),
                        caught(() -> w.step(null, String.class, step -> "")),
                        caught(() -> w.map(List.of(1), MapOptions.defaults().concurrency(-1), item -> item)),
                        caught(() -> w.withTimeout(MOMENT, () -> {
                            w.fork(() -> w.sleepUntil("end", Instant.MAX));
                            w.sleep(Duration.ofSeconds(Long.MAX_VALUE));
                            return "woke";
                        })),
                        caught(() -> w.receive(WORD, Duration.ofSeconds(Long.MIN_VALUE))))));
    }

    @Test
    void anAttemptThatIgnoresItsTimeoutIsAbandoned() {
        var release = new Semaphore(0);
        try {
            assertEquals("2", outputOf(w -> w.step("stubborn", Integer.class,
                    Retry.attempts(2).attemptTimeout(Duration.ofMillis(500)), step -> {
                        if (step.attempt() == 1) release.acquireUninterruptibly();
                        return step.attempt();
                    })));
        } finally {
            release.release(10);
        }
    }

    @Test
    void aHoldNamesTheRunOfAnAbandonedAttemptUntilItReturns() throws InterruptedException {
        var release = new Semaphore(0);
        Workflow<Void, String> stubborn = workflow("stubborn", w -> w.step("s", String.class,
                Retry.attempts(2).attemptTimeout(Duration.ofSeconds(1)), step -> {
                    if (step.attempt() == 1) release.acquireUninterruptibly();
                    return "done";
                }));
        try (Node node = node(stubborn).open()) {
            start(node, stubborn).result().join();
            String status = node.request("POST", "/v1/fleet/hold", Json.object()).join().toString();
            release.release();
            assertTrue(status.contains("interruptedRuns"), status);
            while (node.request("GET", "/v1/fleet/hold", null).join().toString().contains("interruptedRuns")) Thread.sleep(10);
        }
    }

    @Test
    void closingEndsDespiteAStepThatIgnoresInterrupts() {
        var release = new Semaphore(0);
        Workflow<Void, String> stubborn = workflow("stubborn", w -> w.step("s", String.class, step -> {
            release.acquireUninterruptibly();
            return "late";
        }));
        Node node = node(stubborn).closeTimeout(MOMENT).open();
        CompletableFuture<String> result = start(node, stubborn).result();
        eventually(release::hasQueuedThreads);
        node.close();
        node.close();
        release.release();
        failure(ErrorCode.STOPPED, result);
        failure(ErrorCode.STOPPED, node.start(stubborn, "after", null));
        assertNull(get(node.whenClosed()));
    }

    @Test
    void aLoopThatCatchesThrowableStopsSpinningAndItsRunGoesOn() {
        Workflow<Void, String> greedy = workflow("greedy", w -> {
            while (true) {
                try {
                    return w.receive(WORD);
                } catch (Throwable e) {
                    // The mistake under test.
                }
            }
        });
        try (var lines = new Fixtures.Lines(); Node node = node(greedy).evictAfter(MOMENT).open()) {
            Run<String> run = start(node, greedy);
            eventually(() -> lines.all.toString().contains("catch Exception instead"));
            get(run.signal(WORD, "on"));
            assertEquals("on", get(run.result()));
        }
    }

    @Test
    void aBlockedWorkflowFunctionHoldsUpNoOtherRun() {
        var release = new Semaphore(0);
        Workflow<Void, String> blocked = workflow("blocked", w -> {
            release.acquire();
            return w.step("s", String.class, step -> "freed");
        });
        try (Node node = node(blocked, HEALTHY).open()) {
            Run<String> run = start(node, blocked);
            eventually(release::hasQueuedThreads);
            assertEquals("ok", result(node, HEALTHY));
            release.release(10);
            assertEquals("freed", get(run.result()));
        }
    }

    @Test
    void aRecordedValueOfAnotherTypePausesTheRunUntilTheCodeIsCorrected(@TempDir Path data) {
        Function<Class<?>, Workflow<Void, String>> version = type -> workflow("changing", w -> {
            Object value = w.step("value", type, step -> null);
            return value + w.receive(WORD);
        });
        try (Node node = Node.builder().data(data).add(version.apply(int.class)).open()) {
            Run<String> run = start(node, version.apply(int.class));
            eventually(() -> get(run.describe()).status() == RunStatus.PAUSED);
            assertContains("step 'value'", get(run.describe()).reason().orElseThrow());
        }
        try (Node node = Node.builder().data(data).add(version.apply(String.class)).open()) {
            Run<String> run = start(node, version.apply(String.class));
            get(run.resume());
            get(run.signal(WORD, "!"));
            assertEquals("null!", get(run.result()));
        }
    }

    @Test
    void anOperatorsRetryRedoesTheStepThatFailedInsideBranchesAndScopes() {
        var attempts = new AtomicInteger();
        Workflow<Void, String> fragile = workflow("fragile", w -> w.withTimeout(DAY, () -> w.fork(() ->
                w.map(List.of(1), item -> w.step("s", Integer.class, step -> 1 / attempts.getAndIncrement()))).join()));
        try (Node node = node(fragile).open()) {
            Run<String> run = start(node, fragile);
            failure(ErrorCode.FAILED, run.result());
            get(run.retry());
            assertEquals("[1]", get(run.result()));
        }
    }

    @Test
    void badSettingsFailTheOpening() {
        assertEquals("INVALID_CONFIGURATION", caught(node().set("no-such-option", 1)::open));
        assertEquals("DUPLICATE_WORKFLOW", caught(node(HEALTHY, HEALTHY)::open));
        assertEquals("INVALID_NAME", caught(node(workflow("$own", w -> ""))::open));
        assertEquals("INVALID_INPUT", caught(node(Workflow.remote("far", 1, Void.class, Void.class))::open));
    }
}
