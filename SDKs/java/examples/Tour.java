import flotilla.Branch;
import flotilla.DurableObject;
import flotilla.ExceptionType;
import flotilla.ObjectMethod;
import flotilla.Query;
import flotilla.Update;
import flotilla.UpdateRequest;
import flotilla.WorkflowContext;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/** The tutorial's smaller examples. TourTest runs them. */
final class Tour {
    static final class CardRefused extends RuntimeException {
        private static final long serialVersionUID = 1;

        CardRefused(String message) {
            super(message);
        }
    }

    static final ExceptionType<CardRefused> CARD_REFUSED = ExceptionType.of(CardRefused.class, CardRefused::new);
    static final Update<Integer, Integer> DEPOSIT = Update.of("deposit", Integer.class, Integer.class);
    static final Query<Void, Integer> BALANCE = Query.of("balance", Void.class, Integer.class);
    static final ObjectMethod<Integer, Integer> ADD = ObjectMethod.of("add", Integer.class, Integer.class);
    static final DurableObject<Integer> COUNTER = DurableObject.of("counter", 1, Integer.class, 0)
            .on(ADD, (state, amount) -> {
                state.set(state.get() + amount);
                return state.get();
            });

    private Tour() {}

    static String pay(Void none, WorkflowContext w) {
        try {
            return w.step("charge", String.class, step -> {
                throw new CardRefused("expired");
            });
        } catch (CardRefused e) {
            return "refused: " + e.getMessage();
        }
    }

    static String migrate(Void none, WorkflowContext w) {
        w.step("lock", step -> System.out.println("locked"));
        try {
            return w.step("migrate", String.class, step -> "migrated");
        } finally {
            w.shielded(() -> w.step("unlock", step -> System.out.println("unlocked")));
        }
    }

    static String quote(Void none, WorkflowContext w) {
        Branch<Integer> north = w.fork(() -> w.step("north", Integer.class, step -> 12));
        Branch<Integer> south = w.fork(() -> w.step("south", Integer.class, step -> 9));
        int best = w.withTimeout(Duration.ofMinutes(1), () -> Math.min(north.join(), south.join()));
        List<Integer> prices = w.map(List.of(1, 2, 3), count -> w.step("price", Integer.class, step -> count * best));
        return prices.toString();
    }

    static int save(Integer goal, WorkflowContext w) {
        var balance = new AtomicInteger();
        w.answer(BALANCE, none -> balance.get());
        while (balance.get() < goal) {
            UpdateRequest<Integer, Integer> deposit = w.receive(DEPOSIT);
            deposit.reply(balance.addAndGet(deposit.input()));
        }
        return balance.get();
    }
}
