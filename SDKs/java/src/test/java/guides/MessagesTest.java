package guides;

import static org.junit.jupiter.api.Assertions.assertEquals;

import flotilla.Child;
import flotilla.ChildOptions;
import flotilla.DurableObject;
import flotilla.FlotillaException;
import flotilla.Node;
import flotilla.ObjectMethod;
import flotilla.Query;
import flotilla.Run;
import flotilla.Signal;
import flotilla.Simulation;
import flotilla.TypeRef;
import flotilla.Update;
import flotilla.UpdateRequest;
import flotilla.Workflow;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

/** The Java snippets of the guides on messages, children and objects. See {@link StepsTest}. */
class MessagesTest extends Shop {
    // snippet: signal
    static final Signal<String> APPROVAL = Signal.of("approval", String.class);
    // end snippet

    // snippet: update
    static final Update<Integer, Integer> CHANGE_QUANTITY = Update.of("change_quantity", Integer.class, Integer.class);
    static final Query<Void, Integer> STATE = Query.of("state", Void.class, Integer.class);
    // end snippet

    // snippet: object
    static final ObjectMethod<Integer, Integer> ADD = ObjectMethod.of("add", Integer.class, Integer.class);
    static final DurableObject<Integer> COUNTER = DurableObject.of("counter", 1, Integer.class, 0)
            .on(ADD, (count, amount) -> {
                count.set(count.get() + amount);
                return count.get();
            });
    // end snippet

    private static final Signal<Integer> DEPOSIT = Signal.of("deposit", Integer.class);
    private static final Workflow<String, String> SHIP_ORDER =
            Workflow.of("ship", 1, String.class, String.class, (order, w) -> order + " for " + w.receive(APPROVAL));

    private final CompletableFuture<String> invoiced = new CompletableFuture<>();

    private void sendInvoice(String token) {
        invoiced.complete(token);
    }

    @Test
    void aTimeoutEndsAWait() {
        Run<String> run = start((order, w) -> {
            try {
                // snippet: timeout
                // Throws a FlotillaException with the code TIMED_OUT.
                String approver = w.withTimeout(Duration.ofHours(1), () -> w.receive(APPROVAL));
                // end snippet
                return approver;
            } catch (FlotillaException e) {
                return e.code().name();
            }
        });
        assertEquals("TIMED_OUT", run.result().join());
    }

    @Test
    void aSignalReachesTheRun() {
        Run<String> run = start((order, w) -> {
            // snippet: signal
            // In the workflow:
            Optional<String> approver = w.receive(APPROVAL, Duration.ofDays(1)); // empty after the timeout
            // end snippet
            return approver.orElseThrow();
        });
        // snippet: signal
        // In a client:
        node.run("order-17").signal(APPROVAL, "ann", "desk", 1).join();
        // end snippet
        assertEquals("ann", run.result().join());
    }

    @Test
    void aQuerySeesAnUpdate() {
        Run<String> run = start((order, w) -> {
            // snippet: update
            // In the workflow:
            var quantity = new AtomicInteger(1);
            w.answer(STATE, none -> quantity.get());
            UpdateRequest<Integer, Integer> request = w.receive(CHANGE_QUANTITY);
            if (request.input() > 0) {
                quantity.set(request.input());
                request.reply(quantity.get());
            } else {
                request.reject("not a quantity");
            }
            // end snippet
            return "";
        });
        // snippet: update
        // In a client:
        int changed = run.update(CHANGE_QUANTITY, 12, "u-5").join();
        int now = run.query(STATE, null).join();
        // end snippet
        assertEquals(List.of(12, 12), List.of(changed, now));
    }

    @Test
    void aTokenResolvesAnAwakeable() throws Exception {
        var invoice = Workflow.of("invoice", 1, Void.class, Integer.class, (none, w) -> {
            // snippet: awakeable
            // In the workflow. The last argument is the heartbeat timeout.
            var payment = w.awakeable("payment", TypeRef.of(Integer.class), Duration.ofMinutes(10), null);
            w.step("invoice", step -> sendInvoice(payment.token()));
            int paid = payment.value();
            // end snippet
            return paid;
        });
        try (var node = Node.builder().inMemory().add(invoice).open()) {
            Run<Integer> run = node.start(invoice, "invoice", null).join();
            String token = invoiced.get();
            // snippet: awakeable
            // In a client:
            node.resolve(token, 4200).join();
            // end snippet
            assertEquals(4200, run.result().join());
        }
    }

    @Test
    void aClientReadsAStream() {
        Run<String> run = start((order, w) -> {
            // snippet: stream
            // In the workflow:
            w.emit("progress", 17);
            // end snippet
            return "";
        });
        // snippet: stream
        // In a client:
        run.stream("progress", Integer.class).forEach(event -> show(event.value()));
        // end snippet
        assertEquals(List.of("show 17"), EFFECTS);
    }

    @Test
    void aParentSignalsItsChildAndGetsItsResult() {
        Run<String> run = start((order, w) -> {
            // snippet: child
            var options = ChildOptions.defaults().whenParentEnds(ChildOptions.ParentEnd.CANCEL);
            Child<String> shipping = w.child(SHIP_ORDER, order, options);
            w.signal(shipping.id(), APPROVAL, "ann"); // or to any other run
            String parcel = shipping.result();
            // end snippet
            return parcel;
        }, SHIP_ORDER);
        assertEquals("kettle for ann", run.result().join());
    }

    @Test
    void theNextExecutionGetsTheBalance() {
        int batchSize = 1;
        Workflow<Integer, Integer> account = Workflow.of("account", 1, Integer.class, Integer.class, (balance, w) -> {
            if (balance > 0) return balance;
            // snippet: continue
            for (int i = 0; i < batchSize; i++) balance += w.receive(DEPOSIT);
            return w.continueAsNew(balance);
            // end snippet
        });
        node = Simulation.builder().add(account).open();
        Run<Integer> run = node.start(account, "account-7", 0).join();
        run.signal(DEPOSIT, 5).join();
        assertEquals(5, run.result().join());
    }

    @Test
    void anObjectKeepsItsState() {
        node = Simulation.builder().add(COUNTER).open();
        // snippet: object
        // In a client. A workflow uses w.call.
        int total = node.call(COUNTER, "page-7", ADD, 1, "request-81").join();
        int known = node.state(COUNTER, "page-7").join();
        // end snippet
        assertEquals(List.of(1, 1), List.of(total, known));
    }
}
