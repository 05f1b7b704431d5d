import flotilla.Node;
import flotilla.Retry;
import flotilla.Run;
import flotilla.StepContext;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Set;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;

/** A saga: if a step of an order fails, the earlier steps are compensated in reverse order. */
public final class OrderSaga {
    record Order(String item, int cents) {}

    static final Workflow<Order, String> ORDER =
            Workflow.of("order_saga", 1, Order.class, String.class, OrderSaga::fulfill);

    private static final Set<String> SEEN_KEYS = ConcurrentHashMap.newKeySet();

    private OrderSaga() {}

    static String fulfill(Order order, WorkflowContext w) {
        return w.compensating(saga -> {
            // Each undo comes first, because a step can fail after its effect.
            saga.undo("release", step -> shop("release " + order.item(), step));
            w.step("reserve", step -> shop("reserve " + order.item(), step));
            saga.undo("refund", step -> shop("refund " + order.cents(), step));
            w.step("charge", step -> shop("charge " + order.cents(), step));

            Retry retry = Retry.attempts(3).retryIf(error -> !(error instanceof NoSuchElementException));
            return w.step("pack", String.class, retry, step -> {
                if (order.item().equals("unicorn")) throw new NoSuchElementException("out of stock");
                shop("pack " + order.item(), step);
                return "parcel of " + order.item();
            });
        });
    }

    /** Stands in for the shop's services, which drop duplicates by their idempotency key. */
    static void shop(String request, StepContext step) {
        if (SEEN_KEYS.add(step.idempotencyKey())) System.out.println(request);
    }

    public static void main(String[] arguments) {
        try (var node = Node.builder().inMemory().add(ORDER).open()) {
            for (Order order : List.of(new Order("kettle", 3_000), new Order("unicorn", 9_900))) {
                Run<String> run = node.start(ORDER, "order-" + order.item(), order).join();
                try {
                    System.out.println(run.id() + ": " + run.result().join());
                } catch (CompletionException e) {
                    System.out.println(e.getCause().getMessage());
                }
            }
        }
    }
}
