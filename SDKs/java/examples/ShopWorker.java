import flotilla.Workflow;
import flotilla.WorkflowWorker;

/** A worker for a stock node, such as {@code flotilla dev}. Its argument is the node's HTTP address. */
public final class ShopWorker {
    static final Workflow<String, String> ORDER = Workflow.of("order", 1, String.class, String.class,
            (item, w) -> w.step("ship", String.class, step -> "shipped " + item));

    private ShopWorker() {}

    public static void main(String[] arguments) {
        try (var worker = WorkflowWorker.builder().join(arguments[0]).queue("shop").build("1").add(ORDER).open()) {
            worker.serve();
        }
    }
}
