package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.MOMENT;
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
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class BranchTest {
    @Test
    void racingBranchesSeeTheSameOrderInEveryReplay() {
        long seed = Long.getLong("flotilla.seed", System.nanoTime());
        System.out.println("seed " + seed);
        var random = new Random(seed);
        Workflow<Void, String> racing = workflow("racing", w -> {
            var order = new StringBuilder();
            IntStream.range(0, 5).mapToObj(branch -> w.fork(() -> {
                for (int i = 0; i < 3; i++) {
                    w.step("step-" + branch, step -> Thread.sleep(random.nextInt(4)));
                    order.append(branch);
                }
            })).toList().forEach(Branch::join);
            w.step("order " + order, step -> { });
            return order;
        });
        try (Node node = node(racing).open(); Replayer replayer = Replayer.builder().add(racing).open()) {
            List<Run<String>> runs =
                    IntStream.range(0, 25).mapToObj(i -> get(node.start(racing, "r" + i, null))).toList();
            assertTrue(runs.stream().map(run -> get(run.result())).distinct().count() > 1);
            for (Run<String> run : runs) assertEquals(Optional.empty(), replayer.mismatch(get(run.history())));
        }
    }

    @Test
    void cancellingABranchInterruptsItsStepAndRunsItsCompensation() {
        var undone = new AtomicInteger();
        var isRunning = new CountDownLatch(1);
        Workflow<Void, String> cancelling = workflow("cancelling", w -> {
            Branch<String> branch = w.fork(() -> w.compensating(saga -> {
                saga.undo("undo", step -> undone.incrementAndGet());
                w.step("hang", step -> {
                    isRunning.countDown();
                    Thread.sleep(DAY.toMillis());
                });
                return "woke";
            }));
            w.step("wait", step -> isRunning.await());
            branch.cancel();
            return caught(branch::join) + " " + undone + " " + Thread.currentThread().isInterrupted();
        });
        try (Node node = node(cancelling).open()) {
            assertEquals("branch cancelled 1 false", result(node, cancelling));
        }
    }

    @Test
    void aTimeoutEndsAJoinAndLeavesTheOuterBranchRunning() {
        assertEquals("TIMED_OUT late", outputOf(w -> {
            var isReleased = new AtomicBoolean();
            Branch<String> outer = w.fork(() -> {
                w.await("released", isReleased::get);
                return "late";
            });
            String first = caught(() -> w.withTimeout(MOMENT, outer::join));
            isReleased.set(true);
            return first + " " + outer.join();
        }));
    }

    @Test
    void aScopeCancelsItsBranchesAndWaitsForTheirCleanup() {
        assertEquals("[cleaned, after]", outputOf(w -> {
            List<String> events = new ArrayList<>();
            w.shielded(() -> {
                w.fork(() -> {
                    try {
                        w.sleep("long", DAY);
                    } finally {
                        events.add(w.shielded(() -> w.step("clean", String.class, step -> "cleaned")));
                    }
                });
                w.sleep(MOMENT);
            });
            events.add("after");
            return events;
        }));
    }

    @Test
    void aBranchThatIsCancelledBeforeItBeginsRunsNoStep() {
        assertEquals("branch cancelled", outputOf(w -> {
            Branch<String> branch = w.fork(() -> w.step("never", String.class, step -> "ran"));
            branch.cancel();
            return caught(branch::join);
        }));
    }

    @Test
    void exceptionsOfBranchesAndConditionsReachTheCodeThatWaits() {
        assertEquals("[IOException, IOException, ArithmeticException, IOException, []]", outputOf(w -> {
            Branch<String> branch = w.fork(() -> {
                throw new IOException();
            });
            return List.of(caught(branch::join), caught(branch::join),
                    caught(() -> w.await("broken", Integer.class, () -> 1 / "".length())),
                    caught(() -> w.map(List.of(1), item -> branch.join())),
                    w.map(List.of(), item -> item));
        }));
    }

    @Test
    void aMapOverASetRunsInAscendingOrder() {
        assertEquals("[2, 10, 33]", outputOf(w -> w.map(Set.of(33, 2, 10), n -> w.step("s", Integer.class, s -> n))));
    }

    @Test
    void aCallWithoutTheBatonFailsWithAnExplanation() {
        var client = new AtomicReference<Client>();
        var leaked = new AtomicReference<WorkflowContext>();
        Workflow<Void, String> misusing = workflow("misusing", w -> {
            leaked.set(w);
            assertContains("Use fork or map", CompletableFuture.supplyAsync(w::now).handle((t, e) -> e.getMessage())
                    .join());
            return List.of(w.step("outer", String.class, step -> caught(w::now)),
                    w.await("condition", String.class, () -> caught(w::now)),
                    caught(() -> client.get().count(RunFilter.all())),
                    w.step("allowed", Long.class, step -> client.get().count(RunFilter.all()).join()));
        });
        try (Node node = node(misusing).open()) {
            client.set(node);
            assertEquals("[WRONG_STATE, WRONG_STATE, WRONG_STATE, 1]", result(node, misusing));
        }
        assertEquals("CONTEXT_ENDED", caught(leaked.get()::now));
    }

    @Test
    void anEvictionUnwindsEveryBranchWithoutRecordingItsCleanup() {
        var unwound = new AtomicInteger();
        var effects = new AtomicInteger();
        Workflow<Void, String> waiting = workflow("waiting", w -> w.map(List.of(1, 2, 3), item -> {
            try {
                return w.receive(Signal.of("word-" + item, String.class));
            } catch (Exception e) {
                return "caught";
            } finally {
                unwound.incrementAndGet();
                w.step("cleanup", step -> effects.incrementAndGet());
            }
        }));
        try (Node node = node(waiting).evictAfter(MOMENT).open()) {
            Run<String> run = start(node, waiting);
            eventually(() -> unwound.get() == 3);
            assertEquals(0, effects.get());
            for (int item = 1; item <= 3; item++) get(run.signal(Signal.of("word-" + item, String.class), "x"));
            assertEquals("[x, x, x]", get(run.result()));
        }
    }

    @Test
    void runsThatNeedMoreThreadsThanTheLimitAllFinish() {
        var live = new AtomicInteger();
        var most = new AtomicInteger();
        Workflow<Void, String> wide = workflow("wide", w -> w.map(List.of(1, 2, 3, 4, 5, 6), item -> {
            most.accumulateAndGet(live.incrementAndGet(), Math::max);
            try {
                return w.step("work", Integer.class, step -> item);
            } finally {
                live.decrementAndGet();
            }
        }).size());
        try (Node node = node(wide).virtualThreads(false).maxThreads(4).open()) {
            IntStream.range(0, 60).mapToObj(i -> node.start(wide, "w" + i, null).thenCompose(Run::result)).toList()
                    .forEach(result -> assertEquals("6", get(result)));
        }
        assertTrue(most.get() <= 30, most + " of 360 branches had threads at once");
    }

    @Test
    void aStepThatWaitsForAnotherRunDoesNotDeadlockAtTheThreadLimit() {
        var client = new AtomicReference<Client>();
        Workflow<Void, String> inner = workflow("inner", w -> "done");
        Workflow<Void, String> outer =
                workflow("outer", w -> w.step("s", String.class, s -> result(client.get(), inner)));
        try (Node node = node(inner, outer).virtualThreads(false).maxThreads(1).open()) {
            client.set(node);
            assertEquals("done", result(node, outer));
        }
    }

    @Test
    void aRunThatWaitsForAThreadCanBeTerminated() {
        var release = new CountDownLatch(1);
        Workflow<Void, String> holding =
                workflow("holding", w -> w.step("s", Boolean.class, s -> release.await(1, TimeUnit.DAYS)));
        try (Node node = node(holding).virtualThreads(false).maxThreads(1).open()) {
            List<Run<String>> runs =
                    IntStream.range(0, 8).mapToObj(i -> get(node.start(holding, "h" + i, null))).toList();
            get(runs.get(6).terminate("not needed"));
            release.countDown();
            failure(ErrorCode.TERMINATED, runs.get(6).result());
            assertEquals("true", get(runs.get(7).result()));
        }
    }

    @Test
    void branchesUseVirtualThreadsWhereTheJdkHasThem() {
        String thread = outputOf(w -> Thread.currentThread().toString().startsWith("VirtualThread"));
        assertEquals(Runtime.version().feature() >= 21, Boolean.parseBoolean(thread));
    }
}
