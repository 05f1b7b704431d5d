import flotilla.Node;
import flotilla.Retry;
import flotilla.Run;
import flotilla.RunStatus;
import flotilla.Signal;
import flotilla.StepContext;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.nio.file.Path;
import java.time.Duration;

/**
 * An order that survives crashes. Run it with the arguments {@code data start}, kill it, and run {@code data approve}.
 */
public final class Orders {
    record Order(String item, int cents) {}

    static final Signal<Boolean> APPROVAL = Signal.of("approval", Boolean.class);

    static final Workflow<Order, String> CHECKOUT =
            Workflow.of("checkout", 1, Order.class, String.class, Orders::checkout).strict();

    private Orders() {}

    static String checkout(Order order, WorkflowContext w) {
        return w.compensating(saga -> {
            // Each undo comes first, because a step can fail after its effect.
            saga.undo("release", step -> shop("release " + order.item(), step));
            w.step("reserve", step -> shop("reserve " + order.item(), step));
            saga.undo("refund", step -> shop("refund " + order.cents(), step));
            w.step("charge", Retry.attempts(5), step -> shop("charge " + order.cents(), step));

            w.emit("waits for approval");
            if (!w.receive(APPROVAL, Duration.ofDays(1)).orElse(false)) {
                throw new IllegalStateException("the order was not approved");
            }
            return w.step("ship", String.class, step -> {
                shop("ship " + order.item(), step);
                return "parcel of " + order.item();
            });
        });
    }

    /** Stands for a call to another system, which would drop duplicates by {@code step.idempotencyKey()}. */
    static void shop(String request, StepContext step) {
        System.out.println(request);
    }

    /** Takes the data directory, and {@code start} or {@code approve}. */
    public static void main(String[] arguments) {
        try (var node = Node.builder().data(Path.of(arguments[0])).add(CHECKOUT).open()) {
            Run<String> run = node.start(CHECKOUT, "order-17", new Order("kettle", 3_000)).join();
            if (run.describe().join().status() == RunStatus.COMPLETED) {
                System.out.println("order-17 was already approved");
            } else if (arguments[1].equals("approve")) {
                run.signal(APPROVAL, true).join();
            } else {
                run.stream("progress", String.class).forEach(event -> System.out.println("order-17 " + event.value()));
            }
            System.out.println("order-17: " + run.result().join());
        }
    }
}
