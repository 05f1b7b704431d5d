import static org.junit.jupiter.api.Assertions.assertEquals;

import flotilla.DeployCheck;
import flotilla.Json;
import flotilla.Node;
import flotilla.Replayer;
import flotilla.Run;
import flotilla.Simulation;
import flotilla.Workflow;
import flotilla.junit.FlotillaExtension;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class TourTest {
    private static final Workflow<Void, String> PAY = Workflow.of("pay", 1, Void.class, String.class, Tour::pay);
    private static final Workflow<Void, String> QUOTE = Workflow.of("quote", 1, Void.class, String.class, Tour::quote);
    private static final Workflow<Void, String> MIGRATE =
            Workflow.of("migrate", 1, Void.class, String.class, Tour::migrate);
    private static final Workflow<Integer, Integer> SAVE =
            Workflow.of("save", 1, Integer.class, Integer.class, Tour::save);

    @RegisterExtension
    static final FlotillaExtension FLOTILLA =
            FlotillaExtension.of(PAY, MIGRATE, QUOTE, SAVE, Tour.CARD_REFUSED, Tour.COUNTER);

    @Test
    void theTutorialsExamplesGiveTheirResults(Simulation simulation) {
        assertEquals("refused: expired", simulation.start(PAY, "pay", null).thenCompose(Run::result).join());
        assertEquals("migrated", simulation.start(MIGRATE, "migrate", null).thenCompose(Run::result).join());
        assertEquals("[9, 18, 27]", simulation.start(QUOTE, "quote", null).thenCompose(Run::result).join());
        Run<Integer> saving = simulation.start(SAVE, "save", 10).join();
        assertEquals(4, saving.update(Tour.DEPOSIT, 4).join());
        assertEquals(4, saving.query(Tour.BALANCE, null).join());
        assertEquals(11, saving.update(Tour.DEPOSIT, 7).join());
        assertEquals(11, saving.result().join());
        assertEquals(11, saving.query(Tour.BALANCE, null).join());
        assertEquals(2, simulation.call(Tour.COUNTER, "visits", Tour.ADD, 2).join());
    }

    @Test
    void aRecordedHistoryReplays(Simulation simulation) {
        Run<String> run = simulation.start(QUOTE, "quote", null).join();
        run.result().join();
        Json history = run.history().join();
        try (var replayer = Replayer.builder().add(QUOTE).open()) {
            replayer.verify(history);
        }
    }

    @Test
    void theOpenRunsOfAFleetReplay() {
        try (var node = Node.builder().inMemory().http("127.0.0.1:0").add(Orders.CHECKOUT).open()) {
            Run<String> run = node.start(Orders.CHECKOUT, "order-1", new Orders.Order("kettle", 3_000)).join();
            run.stream("progress", String.class).findFirst();
            String address = node.httpAddress().orElseThrow();
            DeployCheck.builder().join(address).add(Orders.CHECKOUT).verify();
        }
    }
}
