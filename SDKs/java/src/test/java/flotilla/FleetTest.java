package flotilla;

import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.result;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.lang.System.Logger.Level;
import java.nio.file.Path;
import java.util.Collections;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class FleetTest {
    @Test
    void aRunMovesToAnotherNodeWithoutRepeatingStepsOrLogLines(@TempDir Path data) {
        var effects = new AtomicInteger();
        Workflow<Void, String> moving = workflow("moving", w -> {
            w.step("once", step -> effects.incrementAndGet());
            w.logger().log(Level.INFO, "it''s {0}", "logged");
            w.emit("waits");
            return w.receive(WORD);
        });
        Node first = Node.builder().data(data).add(moving).open();
        try (var lines = new Fixtures.Lines(); Node second = Node.builder().data(data).add(moving).open()) {
            assertFalse(second.isNode());
            assertEquals("DATA_UNUSABLE", caught(Node.builder().data(data).exclusive()::open));
            Run<String> run = start(second, moving);
            assertEquals("waits", run.stream("progress", String.class).findFirst().orElseThrow().value());
            CompletableFuture<String> result = run.result();
            first.close();
            get(run.signal(WORD, "moved"));
            assertEquals("moved", get(result));
            assertEquals(1, effects.get());
            assertEquals(1, Collections.frequency(lines.all, "[moving] it's logged"));
        } finally {
            first.close();
        }
    }

    @Test
    void aWorkerRunsTheWorkflowsOfANode() {
        Function<String, Workflow<Void, String>> on =
                place -> workflow("where", w -> w.step("s", String.class, s -> place));
        try (Node node = node(on.apply("node")).http("127.0.0.1:0").set("workflows-on", "shop").open();
                WorkflowWorker worker = WorkflowWorker.builder().join(node.httpAddress().orElseThrow()).queue("shop")
                        .add(on.apply("worker")).open()) {
            assertEquals("worker", result(worker, on.apply("")));
        }
    }

    @Test
    void theOnlyVoterLeavesAndTheOtherNodeContinues() {
        Workflow<Void, String> quick = workflow("quick", w -> "ok");
        try (Node first = node(quick).listen("127.0.0.1:0").open();
                Node second = node(quick).id(2).listen("127.0.0.1:0").join(first.listenAddress().orElseThrow())
                        .open()) {
            first.leave();
            assertEquals("ok", result(second, quick));
        }
    }

    @Test
    void aSecondNodeJoinsAndServesRuns() {
        Workflow<Void, String> quick = workflow("quick", w -> "ok");
        try (Node first = node(quick).listen("127.0.0.1:0").open();
                Node second = node(quick).id(2).listen("127.0.0.1:0").join(first.listenAddress().orElseThrow())
                        .open()) {
            assertEquals("ok", result(second, quick));
            assertEquals("ok", get(first.run(quick, "quick").result()));
        }
    }
}
