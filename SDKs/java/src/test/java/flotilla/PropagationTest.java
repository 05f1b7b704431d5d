package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.MOMENT;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

/** Exceptions that a workflow catches and throws again. */
@SuppressWarnings("serial")
class PropagationTest {
    private static final class Unpaid extends RuntimeException {
        String order = "1";

        @Override
        public String getMessage() {
            return "unpaid " + order;
        }
    }

    private record Case(String source, String handling) {}

    private static final ExceptionType<Unpaid> UNPAID = ExceptionType.of(Unpaid.class, message -> new Unpaid());
    private static final ObjectMethod<Void, String> PAY = ObjectMethod.of("pay", Void.class, String.class);
    private static final DurableObject<Integer> TILL =
            DurableObject.of("till", 1, Integer.class, 0).on(PAY, (state, none) -> refuse());
    private static final Query<Void, String> WHY = Query.of("why", Void.class, String.class);
    private static final Workflow<Void, String> DEBTOR = workflow("debtor", w -> refuse());
    private static final Workflow<Void, String> MIDDLE = workflow("middle", w -> fail(w, "child", "wrapped"));
    private static final List<String> HANDLINGS = List.of("bare", "wrapped", "joined", "changed", "unwrapped");

    private final Set<String> losses = new ConcurrentSkipListSet<>();

    private static <T> T refuse() {
        throw new Unpaid();
    }

    private static Throwable innermost(Throwable error) {
        return error.getCause() == null ? error : innermost(error.getCause());
    }

    private static String handle(String handling, Runnable code) {
        try {
            code.run();
            return "paid";
        } catch (RuntimeException e) {
            if (handling.equals("wrapped")) throw new IllegalStateException("pay", e);
            if (handling.equals("unwrapped")) throw (RuntimeException) innermost(e);
            if (handling.equals("joined")) e.addSuppressed(new IllegalStateException("also"));
            if (handling.equals("changed") && innermost(e) instanceof Unpaid unpaid) unpaid.order = "17";
            throw e;
        }
    }

    private static Object fail(WorkflowContext w, String source, String handling) {
        return switch (source) {
            case "step" -> handle(handling, () -> w.step("pay", step -> refuse()));
            case "retries" -> handle(handling, () -> w.step("pay", Retry.attempts(1), step -> refuse()));
            case "child" -> handle(handling, () -> w.child(DEBTOR, null).result());
            case "grandchild" -> handle(handling, () -> w.child(MIDDLE, null).result());
            case "object" -> handle(handling, () -> w.call(TILL, "k", PAY, null));
            case "branch" -> handle(handling, () -> w.fork(() -> { refuse(); }).join());
            case "task" -> handle(handling, () -> w.task("count", Void.class, null,
                    TaskOptions.defaults().queueTimeout(MOMENT).retry(Retry.attempts(1))));
            case "map" -> w.map(List.of(1), item -> fail(w, "child", handling));
            case "timeout" -> w.withTimeout(DAY, () -> fail(w, "child", handling));
            default -> w.compensating(saga -> {
                saga.undo("undo", Retry.attempts(1), step -> {
                    if (source.equals("undo")) throw new IllegalStateException("stuck");
                });
                return fail(w, "child", handling);
            });
        };
    }

    private RuntimeException check(Case given, String receiver, Runnable code) {
        try {
            code.run();
        } catch (RuntimeException e) {
            boolean isKept = given.source.equals("task") ? innermost(e) instanceof TaskFailure
                    : innermost(e) instanceof Unpaid unpaid && unpaid.order.equals(given.handling.equals("changed") ? "17" : "1");
            if (!isKept) losses.add(given.source + "/" + given.handling + "/" + receiver);
            return e;
        }
        throw new AssertionError(given + " has not failed");
    }

    @Test
    void exceptionsOfEverySourceReachQueriesParentsAndClientsHoweverTheyAreHandled() {
        Workflow<Case, String> order = Workflow.of("order", 1, Case.class, String.class, (given, w) -> {
            RuntimeException error = check(given, "workflow", () -> fail(w, given.source, given.handling));
            w.answer(WHY, none -> { throw error; });
            throw error;
        });
        Workflow<Case, String> parent = Workflow.of("parent", 1, Case.class, String.class, (given, w) -> {
            check(given, "parent", () -> w.child(order, given).result());
            return w.step("after", String.class, step -> "done");
        });
        for (boolean replays : List.of(false, true)) {
            try (Node node = node(UNPAID, TILL, DEBTOR, MIDDLE, order, parent).replayAlways(replays).open();
                    Replayer replayer = Replayer.builder().add(UNPAID, order).open()) {
                for (String source : "step retries child grandchild object branch task map timeout saga undo".split(" ")) {
                    for (String handling : HANDLINGS) {
                        var given = new Case(source, handling);
                        Run<String> run = get(node.start(order, source + handling, given));
                        check(given, "client", () -> get(run.result()));
                        check(given, "query", () -> get(run.query(WHY, null)));
                        get(get(node.start(parent, "parent" + run.id(), given)).result());
                        replayer.verify(get(run.history()));
                    }
                }
            }
        }
        assertEquals(Set.of(), losses);
    }

    @Test
    void anOperatorsRetryRedoesTheStepBehindAHandledException() {
        for (String handling : HANDLINGS) {
            var attempts = new AtomicInteger();
            Workflow<Void, String> order = workflow("order", w -> {
                try {
                    return handle(handling, () -> w.step("pay", Retry.attempts(1), step -> {
                        if (attempts.incrementAndGet() == 1) refuse();
                    }));
                } finally {
                    w.step("note", step -> {});
                }
            });
            try (Node node = node(UNPAID, order).open()) {
                Run<String> run = start(node, order);
                failure(ErrorCode.FAILED, run.result());
                get(run.retry());
                assertEquals("paid", Fixtures.caught(() -> get(run.result())), handling);
            }
        }
    }

    @Test
    void aCancellationThatIsHandledInsideAScopeStillCancelsTheRun() {
        for (String handling : HANDLINGS) {
            Workflow<Void, String> order = workflow("order", w -> w.compensating(saga -> handle(handling, () -> {
                w.emit("waits");
                w.sleep(DAY);
            })));
            try (Node node = node(order).open()) {
                Run<String> run = start(node, order);
                run.stream("progress", String.class).findFirst();
                get(run.cancel("enough"));
                failure(ErrorCode.CANCELLED, run.result());
            }
        }
    }

    @Test
    void aHistoryThatEndsWithoutTheChangeOfItsExceptionStillReplays() {
        for (String source : List.of("step", "child")) {
            Workflow<Void, String> old = workflow("order", w -> fail(w, source, "bare"));
            try (Node node = node(UNPAID, DEBTOR, old).open();
                    Replayer replayer = Replayer.builder().add(UNPAID, workflow("order", w -> fail(w, source, "changed"))).open()) {
                Run<String> run = start(node, old);
                assertThrows(FlotillaException.class, () -> get(run.result()));
                replayer.verify(get(run.history()));
            }
        }
    }
}
