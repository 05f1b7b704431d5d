package conformance;

import static conformance.Support.appendToLedger;

import flotilla.Definition;
import flotilla.StepContext;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.time.Duration;
import java.util.List;

/** The workflows of the fleet scenarios and the benchmarks. Their steps have no gates. */
final class Orders {
    record Item(int quantity, int priceCents) {}

    record Order(String order, List<Item> items) {}

    record Receipt(
            String order, int totalCents, String reservation, String charge, String parcel, String trackingCode) {}

    record StepCount(int steps) {}

    static final Definition[] ALL = {
        Workflow.of("order_processing", 1, Order.class, Receipt.class, Orders::process),
        Workflow.of("benchmark_steps", 1, StepCount.class, Integer.class, (input, w) -> {
            for (int i = 0; i < input.steps(); i++) {
                int index = i;
                w.step("step", Integer.class, step -> index);
            }
            return input.steps();
        }),
    };

    private Orders() {}

    private static String perform(Order order, String name, StepContext step) throws Exception {
        appendToLedger(order.order(), name, step.idempotencyKey(), step.fencingToken());
        Thread.sleep(60);
        return name + "-" + step.idempotencyKey();
    }

    static Receipt process(Order order, WorkflowContext w) {
        String reservation = w.step("reserve", String.class, step -> perform(order, "reserve", step));
        String charge = w.step("charge", String.class, step -> perform(order, "charge", step));
        String parcel = w.step("pack", String.class, step -> perform(order, "pack", step));
        w.sleep(Duration.ofMillis(300));
        String trackingCode = w.step("ship", String.class, step -> perform(order, "ship", step));
        w.step("notify", step -> perform(order, "notify", step));
        int total = order.items().stream().mapToInt(item -> item.quantity() * item.priceCents()).sum();
        return new Receipt(order.order(), total, reservation, charge, parcel, trackingCode);
    }
}
