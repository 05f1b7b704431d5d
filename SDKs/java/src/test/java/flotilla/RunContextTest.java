package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.WORD;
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
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;

class RunContextTest {
    private static final StartOptions ACME = StartOptions.defaults().header("tenant", "acme");

    @Test
    void aMessagesHeadersReachOnlyItsHandlerWithItsBranchesPredicatesAndSteps() {
        var workflow = workflow("headers", w -> {
            List<String> seen = new ArrayList<>();
            var isOpen = new AtomicBoolean();
            w.handle(WORD, word -> {
                seen.add(w.fork(() -> w.headers().toString()).join());
                seen.add(w.await("open", String.class, () -> isOpen.get() ? w.headers().toString() : null));
                seen.add(w.step("look", String.class, step -> step.headers().toString()));
            });
            w.signal(w.workflowId(), WORD, "go", Map.of("user", "ann"));
            String own = w.await("begun", String.class, () -> seen.isEmpty() ? null : w.headers().toString());
            isOpen.set(true);
            w.awaitHandlers();
            assertEquals("WRONG_STATE", w.step("misuse", String.class, step -> caught(w::headers)));
            assertThrows(UnsupportedOperationException.class, () -> w.headers().put("a", "b"));
            return own + Set.copyOf(seen) + seen.size();
        });
        try (Node node = node(workflow).open()) {
            assertEquals("{tenant=acme}[{tenant=acme, user=ann}]3", get(get(node.start(workflow, "a", null, ACME)).result()));
            assertEquals("{}[{user=ann}]3", result(node, workflow));
        }
    }

    @Test
    void aClientsSignalsCarryTheHeadersOfTheirHandleOrTheirStart() {
        var workflow = workflow("signals", w -> {
            List<Object> seen = new ArrayList<>();
            w.handle(WORD, word -> seen.add(w.headers()));
            w.await("all", () -> seen.size() == 3);
            return seen;
        });
        try (Node node = node(workflow).replayAlways(true).open()) {
            Run<String> run = start(node, workflow);
            failure(ErrorCode.INVALID_INPUT, run.withHeaders(Map.of("", "x")).signal(WORD, ""));
            get(run.withHeaders(Map.of("user", "ann")).signal(WORD, ""));
            get(node.signalWithStart(workflow, run.id(), null, ACME, WORD, ""));
            get(run.signal(WORD, ""));
            assertEquals("[{user=ann}, {tenant=acme}, {}]", get(run.result()));
        }
    }

    @Test
    void headersThatWouldBeLostAreRefused() {
        assertEquals("INVALID_INPUT", caught(() -> ACME.header("user", null)));
        assertEquals("INVALID_INPUT", caught(() -> Schedule.every(DAY).start(ACME)));
    }

    @Test
    void aChildsStepKnowsItsParentAndItsHeaders() {
        var child = workflow("child", w -> w.step("look", String.class,
                step -> step.parentId().orElseThrow() + step.headers() + step.scheduledAt() + step.startedBy()));
        assertEquals("test{tenant=acme, user=cy}Optional.emptyOptional.empty",
                outputOf(w -> w.child(child, null, ChildOptions.defaults().header("user", "cy").start(ACME)).result(), child));
    }

    @Test
    void aBackfilledRunKnowsItsNominalTimeAndItsStart() {
        var report = workflow("report", w -> List.of(w.scheduledAt().orElseThrow(), w.startedAt(), w.parentId()));
        Instant due = Instant.parse("2020-01-01T00:00:00Z");
        try (Node node = node(report).open()) {
            get(node.schedules().create("yearly", Schedule.cron("0 0 1 1 *"), report, null));
            get(node.schedules().backfill("yearly", due.minus(DAY), due.plus(DAY)));
            RunFilter reports = RunFilter.all().type("report");
            eventually(() -> get(node.count(reports)) > 0);
            RunInfo info = node.list(reports).findFirst().orElseThrow();
            assertEquals(List.of(due, info.startedAt(), Optional.empty()).toString(), get(node.run(report, info.id()).result()));
        }
    }

    @Test
    void aClientWaitsForTheFirstCheckpointAndThenReadsTheLast() {
        var workflow = workflow("stages", w -> {
            // This outlasts one request.
            w.sleep(Duration.ofSeconds(31));
            w.checkpoint("a/b", "first");
            w.checkpoint("a/b", w.receive(WORD));
            return null;
        });
        try (Simulation simulation = Simulation.builder().nodes(1).add(workflow).open()) {
            Run<String> run = start(simulation, workflow);
            assertEquals("first", get(run.checkpoint("a/b", String.class)));
            get(run.signal(WORD, "last"));
            failure(ErrorCode.WRONG_STATE, run.checkpoint("other", String.class));
            assertEquals("last", get(run.checkpoint("a/b", String.class)));
        }
    }
}
