import flotilla.Awakeable;
import flotilla.Node;
import flotilla.Run;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;

/** A payment that waits up to three days for a person, who answers with the token of an awakeable. */
public final class HumanApproval {
    record Decision(boolean isAllowed, String by) {}

    static final Workflow<Integer, String> PAYMENT =
            Workflow.of("payment_approval", 1, Integer.class, String.class, HumanApproval::pay);

    /** Stands in for a mail server. */
    static final BlockingQueue<String> MAILBOX = new LinkedBlockingQueue<>();

    private HumanApproval() {}

    static String pay(int cents, WorkflowContext w) {
        Awakeable<Decision> approval = w.awakeable("approval", Decision.class);
        w.step("ask", step -> MAILBOX.put(approval.token()));
        Optional<Decision> answer = approval.value(Duration.ofDays(3));
        if (answer.isEmpty()) return "nobody answered";
        Decision decision = answer.get();
        if (!decision.isAllowed()) return "refused by " + decision.by();
        return w.step("pay", String.class, step -> "paid " + cents + " cents, allowed by " + decision.by());
    }

    public static void main(String[] arguments) throws InterruptedException {
        try (var node = Node.builder().inMemory().add(PAYMENT).open()) {
            Run<String> run = node.start(PAYMENT, "payment-1", 120_000).join();
            node.resolve(MAILBOX.take(), new Decision(true, "ann")).join();
            System.out.println(run.result().join());
        }
    }
}
