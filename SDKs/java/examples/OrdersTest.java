import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import flotilla.Run;
import flotilla.Simulation;
import flotilla.junit.FlotillaExtension;
import java.io.IOException;
import java.util.concurrent.CompletionException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class OrdersTest {
    @RegisterExtension
    static final FlotillaExtension FLOTILLA = FlotillaExtension.of(Orders.CHECKOUT);

    private static final Orders.Order KETTLE = new Orders.Order("kettle", 3_000);

    @Test
    void anOrderSurvivesAFailingBankAndACrash(Simulation simulation) {
        simulation.failStep("charge", 2, new IOException("the bank is down"));
        Run<String> run = simulation.start(Orders.CHECKOUT, "order-1", KETTLE).join();
        simulation.crash(1);
        run.signal(Orders.APPROVAL, true).join();
        assertEquals("parcel of kettle", run.result().join());
    }

    @Test
    void anOrderIsRefundedAfterADayWithoutApproval(Simulation simulation) {
        Run<String> run = simulation.start(Orders.CHECKOUT, "order-2", KETTLE).join();
        assertThrows(CompletionException.class, () -> run.result().join());
        assertTrue(run.history().join().toString().contains("refund"));
    }
}
