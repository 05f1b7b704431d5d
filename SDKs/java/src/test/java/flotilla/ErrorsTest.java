package flotilla;

import static flotilla.Fixtures.MOMENT;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.outputOf;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;

@SuppressWarnings("serial")
class ErrorsTest {
    private record Detail(int status, String body, Runnable retry) {}

    private static class Refused extends RuntimeException {
        final Detail detail;

        Refused(Detail detail) {
            super("refused with " + detail.status);
            this.detail = detail;
        }
    }

    private static final class Expired extends Refused {
        final int year;
        final Runnable renew = () -> { };

        Expired(int year) {
            super(new Detail(402, "expired", null));
            this.year = year;
        }
    }

    private static final ExceptionType<Refused> REFUSED =
            ExceptionType.of(Refused.class, Detail.class, error -> error.detail, Refused::new);

    private static StepAction throwing(RuntimeException error) {
        return step -> {
            throw error;
        };
    }

    @Test
    void aSubclassOfARegisteredClassComesBackAsItself() {
        assertEquals("refused with 402, expired, 2020, null", outputOf(w -> {
            var error = assertThrows(Expired.class, () -> w.step("charge", throwing(new Expired(2020))));
            return error.getMessage() + ", " + error.detail.body + ", " + error.year + ", " + error.renew;
        }, REFUSED));
    }

    @Test
    void aMemberThatCannotBeRecordedIsDroppedAndTheClassIsNot() {
        assertEquals("Detail[status=500, body=null, retry=null]", outputOf(w -> assertThrows(Refused.class,
                () -> w.step("charge", throwing(new Refused(new Detail(500, "x".repeat(100_000), () -> { }))))).detail,
                REFUSED));
    }

    @Test
    void aWrappedExceptionIsTheCauseInTheWorkflowAndInTheClient() {
        Workflow<Void, String> pay = workflow("pay", w -> {
            var error = assertThrows(StepFailedException.class,
                    () -> w.step("charge", throwing(new IllegalStateException("bank", new Expired(2020)))));
            assertEquals("IllegalStateException", error.failure().orElseThrow().type());
            throw new RuntimeException("paying", assertInstanceOf(Expired.class, error.getCause()));
        });
        try (Node node = node(pay, REFUSED).replayAlways(true).open()) {
            var error = failure(ErrorCode.FAILED, start(node, pay).result());
            assertEquals(2020, assertInstanceOf(Expired.class, error.getCause()).year);
        }
    }

    @Test
    void aTimeoutAndTheFailureOfATaskAreCauses() {
        assertEquals("STEP_TIMED_OUT QueueTimeout", outputOf(w -> {
            var slow = assertThrows(StepFailedException.class, () -> w.step(
                    "slow", Retry.attempts(1).attemptTimeout(MOMENT), step -> new CountDownLatch(1).await()));
            var task = assertThrows(StepFailedException.class, () -> w.task("resize", Void.class, null,
                    TaskOptions.defaults().queueTimeout(MOMENT).retry(Retry.attempts(1))));
            return ((FlotillaException) slow.getCause()).code() + " " + ((TaskFailure) task.getCause()).type();
        }));
    }

    private static class NotFound extends RuntimeException {
        final String id;
        int status;

        NotFound(String id) {
            super("not found: " + id);
            this.id = id;
        }
    }

    private static final class Gone extends NotFound {
        Gone(String id) {
            super(id);
        }

        @Override
        public String getMessage() {
            return status + " " + super.getMessage();
        }
    }

    @Test
    void anExceptionThatBuildsItsMessageKeepsItAndItsFields() {
        for (NotFound thrown : List.of(new NotFound("7"), new Gone("7"))) {
            thrown.status = 404;
            assertEquals(thrown + ", 7, 404", outputOf(w -> {
                var error = assertThrows(NotFound.class, () -> w.step("find", throwing(thrown)));
                return error + ", " + error.id + ", " + error.status;
            }, ExceptionType.of(NotFound.class, NotFound::new)));
        }
        assertEquals("0 not found: 7", outputOf(
                w -> assertThrows(Gone.class, () -> w.step("find", throwing(new Gone("7")))).getMessage(),
                ExceptionType.of(Gone.class, Gone::new)));
    }

    @Test
    void onlyAFailedBranchThatNobodyJoinsIsLogged() {
        Workflow<Void, String> forget = workflow("forget", w -> {
            Branch<Integer> forgotten = w.fork(() -> Integer.parseInt("a"));
            w.fork(() -> w.receive(Fixtures.WORD));
            assertThrows(NumberFormatException.class, w.fork(() -> Integer.parseInt("b"))::join);
            while (!forgotten.isDone()) w.sleep(MOMENT);
            return "done";
        });
        try (var lines = new Fixtures.Lines(); Node node = node(forget).open()) {
            assertEquals("done", Fixtures.result(node, forget));
            assertEquals(1, lines.all.stream().filter(line -> line.contains("nobody has joined")).count());
        }
    }

    @Test
    void aBranchThatFailsWhileNothingWaitsForItIsLoggedAtOnce() {
        try (var lines = new Fixtures.Lines()) {
            Workflow<Void, String> forget = workflow("forget", w -> {
                Branch<Integer> handler = w.fork(() -> Integer.parseInt("a"));
                while (!handler.isDone()) w.sleep(MOMENT);
                return w.step("count", Long.class,
                        step -> lines.all.stream().filter(line -> line.contains("nobody has joined")).count());
            });
            try (Node node = node(forget).open()) {
                assertEquals("1", Fixtures.result(node, forget));
            }
        }
    }

    @Test
    void aStepThatThrowsTheFailureOfItsCalleeKeepsTheRegisteredExceptionAndTheCode() {
        Workflow<Void, String> bank = workflow("bank", w -> {
            throw new Expired(2020);
        });
        try (Node other = node(bank, REFUSED).open()) {
            StepAction call = step -> start(other, bank).result().join();
            Workflow<Void, String> shop = workflow("shop", w -> {
                var last = assertThrows(StepFailedException.class, () -> w.step("retried", Retry.attempts(1), call));
                assertInstanceOf(Expired.class, last.getCause());
                var error = assertThrows(StepFailedException.class, () -> w.step("once", call));
                assertEquals(ErrorCode.FAILED, error.code());
                assertInstanceOf(Expired.class, error.getCause());
                throw error;
            });
            try (Node node = node(shop, REFUSED).replayAlways(true).open()) {
                var error = failure(ErrorCode.FAILED, start(node, shop).result());
                assertEquals(2020, assertInstanceOf(Expired.class, error.getCause(), error.getMessage()).year);
            }
        }
    }

    @Test
    void theCancellationOfAnotherRunKeepsItsCodeWhenAStepThrowsIt() {
        Workflow<Void, String> listen = workflow("listen", w -> w.receive(Fixtures.WORD));
        try (Node other = node(listen).open()) {
            Run<String> run = start(other, listen);
            Fixtures.get(run.cancel("unwanted"));
            assertEquals("CANCELLED",
                    outputOf(w -> Fixtures.caught(() -> w.step("wait", String.class, step -> run.result().join()))));
        }
    }
}
