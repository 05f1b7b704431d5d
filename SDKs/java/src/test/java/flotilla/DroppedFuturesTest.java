package flotilla;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import org.junit.jupiter.api.Test;

class DroppedFuturesTest {
    private interface Bank {
        CompletionStage<Void> refund();
    }

    private static CompletableFuture<Void> charge() {
        return CompletableFuture.completedFuture(null);
    }

    private static CompletableFuture<Void> ship(StepContext step) {
        return charge();
    }

    @Test
    void eachStepThatDropsAFutureIsLoggedOnce() {
        Bank bank = DroppedFuturesTest::charge;
        try (var lines = new Fixtures.Lines()) {
            Fixtures.outputOf(w -> w.compensating(saga -> {
                w.step("charge", step -> charge());
                saga.undo("refund", step -> bank.refund());
                w.step("ship", DroppedFuturesTest::ship);
                w.step("joined", step -> charge().join());
                return "done";
            }));
            assertEquals(List.of("charge", "refund", "ship"), lines.all.stream().filter(line -> line.contains("drops"))
                    .map(line -> line.replaceAll(".*the future of (\\w+).*", "$1")).sorted().toList());
        }
    }
}
