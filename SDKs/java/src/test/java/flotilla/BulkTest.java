package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

class BulkTest {
    private static final RunFilter ORDERS = RunFilter.all().type("order");
    private static final Workflow<Void, String> ORDER = workflow("order", w -> Integer.parseInt(w.receive(WORD)));
    private static final Workflow<Void, String> FIXED =
            Workflow.of("order", 2, Void.class, String.class, (none, w) -> w.receive(WORD));

    private int operations;

    private static Simulation withOrders(String... ids) {
        Simulation simulation = Simulation.builder().nodes(1).add(ORDER, FIXED).open();
        for (String id : ids) get(simulation.start(ORDER, id, null));
        return simulation;
    }

    private long done(Client client, BulkRequest request) {
        Bulk.Operation operation = get(client.bulk().result(get(client.bulk().start("op-" + ++operations, request)).id()));
        assertEquals(RunStatus.COMPLETED, operation.status());
        assertEquals(List.of(), operation.failures());
        return operation.done();
    }

    @Test
    void eachActionChangesTheSelectedRuns() {
        try (Simulation client = withOrders("a", "b", "c")) {
            assertEquals(3, done(client, BulkRequest.pause(RunFilter.all()).reason("audit")));
            assertEquals("audit", get(client.run("a").describe()).reason().orElseThrow());
            assertEquals(1, done(client, BulkRequest.resumeAccepting(ORDERS.idPrefix("a"))));
            assertEquals(2, done(client, BulkRequest.resume(ORDERS)));
            assertEquals(1, done(client, BulkRequest.cancel(ORDERS).ids(List.of("a"))));
            failure(ErrorCode.CANCELLED, client.run("a").result());
            assertEquals(1, done(client, BulkRequest.terminate(ORDERS.idPrefix("b"))));
            failure(ErrorCode.TERMINATED, client.run("b").result());
            assertEquals(1, done(client, BulkRequest.signal(ORDERS, WORD, "one")));
            failure(ErrorCode.FAILED, client.run("c").result());
            assertEquals(1, done(client, BulkRequest.moveToVersion(ORDERS, 2)));
            assertEquals(1, done(client, BulkRequest.retry(ORDERS)));
            assertEquals("one", get(client.run(FIXED, "c").result()));
            assertEquals(3, done(client, BulkRequest.prune(ORDERS)));
            assertEquals(operations, client.bulk().list().count());
        }
    }

    @Test
    void aSelectionNeverGrowsByMistake() {
        try (Simulation client = withOrders("a")) {
            BulkRequest all = BulkRequest.terminate(ORDERS);
            assertEquals("INVALID_INPUT", caught(() -> BulkRequest.cancel(ORDERS.idPrefix(null).version(1))));
            assertEquals("INVALID_INPUT", caught(() -> BulkRequest.cancel(ORDERS.attribute("batch", null))));
            assertEquals("INVALID_INPUT", caught(() -> client.bulk().count(all.ids(List.of("a")))));
            failure(ErrorCode.INVALID_INPUT, client.bulk().start("x", BulkRequest.cancel(ORDERS.idPrefix(""))));
            failure(ErrorCode.INVALID_INPUT, client.bulk().start("x", all.ids(List.of())));
            assertContains("no node or worker has", assertThrows(FlotillaException.class,
                    () -> get(client.bulk().start("x", BulkRequest.moveToBuild(ORDERS, "b7")))).getMessage());
            Bulk.Count count = get(client.bulk().count(all));
            get(client.start(ORDER, "later", null));
            assertEquals(1, count.total());
            assertEquals(1, done(client, all.asOf(count.asOf())));
        }
    }

    @Test
    void aWaitOutlastsThePauseOfAnOperation() {
        try (Simulation client = withOrders("abcdefghijklmnopqrst".split(""))) {
            Bulk bulk = client.bulk();
            get(bulk.start("slow", BulkRequest.terminate(ORDERS).rate(1)));
            get(bulk.pause("slow"));
            assertEquals(RunStatus.RUNNING, get(bulk.resume("slow")).status());
            get(bulk.pause("slow"));
            CompletableFuture<Bulk.Operation> end = bulk.result("slow");
            client.advance(Duration.ofSeconds(31));
            assertEquals(RunStatus.PAUSED, get(bulk.describe("slow")).status());
            get(bulk.cancel("slow"));
            assertEquals(RunStatus.TERMINATED, get(end).status());
        }
    }

    @Test
    void pruningKeepsOpenYoungAndTheLastRuns() {
        try (Simulation client = withOrders("a", "b", "c", "open")) {
            for (String id : List.of("a", "b", "c")) get(client.run(id).terminate("test"));
            assertEquals("INVALID_INPUT", caught(() -> client.prune(DAY.negated())));
            assertEquals(0, get(client.prune(DAY)));
            assertEquals(2, get(client.pruneKeepLast(1)));
            assertEquals(1, get(client.prune(Duration.ZERO)));
            assertEquals(List.of("open"), client.list(ORDERS).map(RunInfo::id).toList());
        }
    }
}
