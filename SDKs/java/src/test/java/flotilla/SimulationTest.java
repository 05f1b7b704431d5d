package flotilla;

import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.result;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class SimulationTest {
    @Test
    void aYearOfSleepsSurvivesPartitionsCrashesAndADeployment() {
        var effects = new AtomicInteger();
        Workflow<Void, String> monthly = workflow("monthly", w -> {
            for (int month = 0; month < 12; month++) {
                w.step("bill", Retry.attempts(3), step -> effects.incrementAndGet());
                w.sleep(Duration.ofDays(30));
            }
            return "billed";
        });
        try (Simulation simulation = Simulation.builder().seed(7).add(monthly).open()) {
            Instant beginning = simulation.now();
            simulation.failStep("bill", "monthly", 1, true, new IOException("the response was lost"));
            Run<String> run = start(simulation, monthly);
            simulation.advance(Duration.ofSeconds(2));
            simulation.partition(List.of(1), List.of(2, 3));
            simulation.skip(Duration.ofDays(40));
            simulation.heal();
            simulation.cutPower(2);
            simulation.restart(2, monthly);
            simulation.stop(3);
            assertEquals(4, simulation.addNode());
            assertEquals(List.of(1, 2, 4), simulation.runningNodes());
            assertEquals("billed", get(run.result()));
            assertTrue(effects.get() >= 13, effects::toString);
            assertTrue(Duration.between(beginning, simulation.now()).toDays() >= 360);
            simulation.verifyReplays();
        }
    }

    @Test
    void manyRunsWithBranchesFinishWhileNodesCrash() {
        long seed = Long.getLong("flotilla.seed", System.nanoTime() % 1_000_000);
        System.out.println("seed " + seed);
        var random = new Random(seed);
        Workflow<Integer, Integer> summing = Workflow.of("summing", 1, Integer.class, Integer.class, (base, w) ->
                w.withTimeout(Duration.ofDays(1), () -> w.map(List.of(1, 2, 3), item -> {
                    w.sleep(Duration.ofSeconds(item));
                    return w.fork(() -> w.step("add", Integer.class, step -> base + item)).join();
                })).stream().mapToInt(Integer::intValue).sum());
        try (Simulation simulation = Simulation.builder().seed(seed).add(summing).open()) {
            List<Run<Integer>> runs = new ArrayList<>();
            for (int i = 0; i < 12; i++) {
                runs.add(get(simulation.start(summing, "run-" + i, i)));
                int node = 1 + random.nextInt(3);
                simulation.advance(Duration.ofMillis(random.nextInt(1_500)));
                simulation.crash(node);
                simulation.restart(node);
            }
            for (int i = 0; i < runs.size(); i++) assertEquals(3 * i + 6, get(runs.get(i).result()));
            simulation.verifyReplays();
        }
    }

    @Test
    void theFinalReplayFindsNondeterminism() {
        Workflow<Void, String> unstable =
                workflow("unstable", w -> w.step("at " + System.nanoTime(), String.class, s -> ""));
        try (Simulation simulation = Simulation.builder().nodes(1).add(unstable).open()) {
            result(simulation, unstable);
            assertContains("\"unstable\" does not replay",
                    assertThrows(AssertionError.class, simulation::verifyReplays).getMessage());
        }
    }

    @Test
    void theFinalReplayAcceptsOpenCancelledTerminatedAndContinuedRuns() {
        Workflow<Integer, String> waiting = Workflow.of("waiting", 1, Integer.class, String.class,
                (left, w) -> left > 0 ? w.continueAsNew(left - 1) : w.fork(() -> w.receive(WORD)).join());
        try (Simulation simulation = Simulation.builder().nodes(1).add(waiting).open()) {
            Run<String> open = get(simulation.start(waiting, "open", 2));
            get(simulation.start(waiting, "cancelled", 0).thenCompose(run -> run.cancel("test")));
            get(simulation.start(waiting, "terminated", 0).thenCompose(run -> run.terminate("test")));
            assertContains("word", failure(ErrorCode.TIMED_OUT, open.result()).getMessage());
            simulation.verifyReplays();
        }
    }

    @Test
    void aNodeWithOtherCodeForAVersionIsReported() {
        try (var lines = new Fixtures.Lines();
                Simulation simulation = Simulation.builder().add(workflow("order", w -> "old")).open()) {
            simulation.addNode(workflow("order", w -> "new"));
            assertContains("cannot swap the code", String.join("\n", lines.all));
        }
    }
}
