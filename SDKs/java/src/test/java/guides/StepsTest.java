package guides;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import flotilla.BranchResults;
import flotilla.DeployCheck;
import flotilla.Json;
import flotilla.MapOptions;
import flotilla.Node;
import flotilla.Queues;
import flotilla.Replayer;
import flotilla.Retry;
import flotilla.Run;
import flotilla.Schedule;
import flotilla.Simulation;
import flotilla.StartOptions;
import flotilla.StepOptions;
import flotilla.Workflow;
import flotilla.junit.FlotillaExtension;
import java.io.IOException;
import java.time.Duration;
import java.time.ZoneId;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.CompletionException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** The Java snippets of docs/guides. SDKs/python/tests/test_manual.py compares the marked regions with the pages. */
class StepsTest extends Shop {
    // snippet: define
    static final Workflow<String, String> CHECKOUT =
            Workflow.of("checkout", 1, String.class, String.class, (order, w) -> {
                String receipt = w.step("charge", String.class, step -> charge(order, step.idempotencyKey()));
                w.sleep(Duration.ofHours(1));
                w.step("notify", step -> sendMail(receipt));
                return receipt;
            });
    // end snippet

    private static final Workflow<String, String> NIGHTLY_REPORT = CHECKOUT;

    // snippet: test
    @RegisterExtension
    static final FlotillaExtension FLOTILLA = FlotillaExtension.of(CHECKOUT);

    @Test
    void anOrderOutlastsItsSleepAndACrash(Simulation simulation) {
        Run<String> run = simulation.start(CHECKOUT, "order-17", "kettle").join();
        simulation.skip(Duration.ofMinutes(30));
        simulation.crash(1);
        assertEquals("receipt", run.result().join());
    }
    // end snippet

    @Test
    void aWorkflowRunsItsSteps(Simulation node) {
        // snippet: define
        // In a client:
        Run<String> run = node.start(CHECKOUT, "order-17", "kettle").join();
        String receipt = run.result().join();
        // end snippet
        assertEquals(List.of("charge kettle", "mail " + receipt), EFFECTS);
    }

    @Test
    void keyedStepsPayEachPerson() {
        Map<String, Integer> owed = Map.of("ann", 1, "bob", 2);
        start((order, w) -> {
            // snippet: key
            new TreeMap<>(owed).forEach((person, amount) ->
                    w.step("pay", StepOptions.defaults().key(person), step -> pay(person, amount)));
            // end snippet
            return "";
        }).result().join();
        assertEquals(List.of("pay ann 1", "pay bob 2"), EFFECTS);
    }

    @Test
    void aSecondAttemptResumesFromTheHeartbeat() {
        int blocks = 2;
        start((order, w) -> {
            // snippet: heartbeat
            w.step("copy", Retry.attempts(5).heartbeatTimeout(Duration.ofSeconds(30)), step -> {
                for (int block = step.lastProgress(Integer.class).orElse(0); block < blocks; block++) {
                    copy(block);
                    step.heartbeat(block + 1);
                }
            });
            // end snippet
            return "";
        }).result().join();
        assertEquals(List.of("copy 0", "copy 1", "copy 1"), EFFECTS);
    }

    @Test
    void aMapToleratesOneFailure() {
        List<String> photos = List.of("cat", "", "dog");
        Run<String> run = start((order, w) -> {
            // snippet: map
            BranchResults<String> results = w.map(photos, MapOptions.defaults().concurrency(4).tolerates(1),
                    photo -> w.step("resize", String.class, step -> resize(photo)));
            List<String> thumbnails = results.get();
            // end snippet
            return thumbnails.toString();
        });
        assertEquals("[c, d]", run.result().join());
    }

    @Test
    void aPollEndsAtTheAcceptedResult() {
        Run<String> run = start((parcel, w) -> {
            // snippet: poll
            Optional<String> state = w.poll("state", String.class, Duration.ofSeconds(30), 100,
                    step -> track(parcel), "shipped"::equals);
            // end snippet
            return state.orElseThrow();
        });
        assertEquals("shipped", run.result().join());
    }

    @Test
    void aRefusedCardIsNotRetried() {
        String order = "yacht";
        Run<String> run = start((input, w) -> {
            // snippet: retry
            Retry policy = Retry.attempts(5).attemptTimeout(Duration.ofSeconds(10)).totalTimeout(Duration.ofMinutes(5))
                    .retryIf(error -> !(error instanceof CardRefused));
            String receipt = w.step("charge", String.class, policy, step -> charge(order, step.idempotencyKey()));
            // end snippet
            return receipt;
        });
        assertThrows(CompletionException.class, () -> run.result().join());
        assertEquals(List.of("charge yacht"), EFFECTS);
    }

    @Test
    void aFailedShipmentIsRefunded() {
        Run<String> run = start((order, w) -> {
            // snippet: saga
            return w.compensating(saga -> {
                saga.undo("refund", step -> refund(order));
                w.step("charge", String.class, step -> charge(order, step.idempotencyKey()));
                return w.step("ship", String.class, step -> ship(order));
            });
            // end snippet
        });
        assertThrows(CompletionException.class, () -> run.result().join());
        assertEquals(List.of("charge kettle", "refund kettle"), EFFECTS);
    }

    @Test
    void aCancelledBranchCleansUp() {
        Run<String> run = start((order, w) -> w.withTimeout(Duration.ofMinutes(1), () -> {
            // snippet: shield
            try {
                w.sleep(Duration.ofDays(7));
            } finally {
                w.shielded(() -> w.step("release", step -> release(order)));
            }
            // end snippet
            return "";
        }));
        assertThrows(CompletionException.class, () -> run.result().join());
        assertEquals(List.of("release kettle"), EFFECTS);
    }

    @Test
    void aNewRunTakesAPatch() {
        start((order, w) -> {
            // snippet: patch
            if (w.patched("gift-wrap")) w.step("wrap", step -> wrap(order));
            // end snippet
            return "";
        }).result().join();
        assertEquals(List.of("wrap kettle"), EFFECTS);
    }

    @Test
    void theDeployCheckPassesForUnchangedCode() {
        try (var fleet = Node.builder().inMemory().http("127.0.0.1:0").add(CHECKOUT).open()) {
            fleet.start(CHECKOUT, "order-17", "kettle").join();
            String address = fleet.httpAddress().orElseThrow();
            // snippet: check
            DeployCheck.builder().join(address).add(CHECKOUT).sample(20).verify(); // throws DeployCheck.Failed
            // end snippet
        }
    }

    @Test
    void anInjectedFailureFailsTheRunAndReplays(Simulation simulation) {
        // snippet: fail
        simulation.failStep("charge", null, 1, true, new IOException("lost")); // any run, once, after the effect
        // end snippet
        Run<String> run = simulation.start(CHECKOUT, "order-17", "kettle").join();
        assertThrows(CompletionException.class, () -> run.result().join());
        // snippet: replay
        Json history = run.history().join(); // or Json.parse(text)
        try (var replayer = Replayer.builder().add(CHECKOUT).open()) {
            replayer.verify(history);
        }
        // end snippet
    }

    @Test
    void aQueuedRunCompletes(Simulation node) {
        // snippet: queue
        var limits = Queues.Limits.none().concurrency(50).perKey(3).rate(100, Duration.ofMinutes(1));
        node.queues().set("orders", limits).join();
        var options = StartOptions.defaults().queue("orders").key("acme").priority(2).timeout(Duration.ofDays(1));
        Run<String> run = node.start(CHECKOUT, "order-7", "kettle", options).join();
        // end snippet
        assertEquals("receipt", run.result().join());
    }

    @Test
    void aScheduleIsCreated(Simulation node) {
        // snippet: schedule
        Schedule when = Schedule.cron("30 2 * * *").timeZone(ZoneId.of("Europe/Berlin"));
        node.schedules().create("report", when, NIGHTLY_REPORT, "north").join();
        // end snippet
        assertEquals(1, node.schedules().list().join().size());
    }
}
