package flotilla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.logging.Handler;
import java.util.logging.LogRecord;

/** What the tests share. */
final class Fixtures {
    static final Duration DAY = Duration.ofDays(1);
    static final Duration MOMENT = Duration.ofMillis(20);
    static final Signal<String> WORD = Signal.of("word", String.class);

    /** Collects the lines of a logger until it is closed. */
    static final class Lines extends Handler implements AutoCloseable {
        final List<String> all = new CopyOnWriteArrayList<>();
        private final java.util.logging.Logger logger = java.util.logging.Logger.getLogger("flotilla");

        Lines() {
            logger.addHandler(this);
        }

        @Override
        public void publish(LogRecord line) {
            all.add(line.getMessage());
        }

        @Override
        public void flush() {}

        @Override
        public void close() {
            logger.removeHandler(this);
        }
    }

    private Fixtures() {}

    static Workflow<Void, String> workflow(String name, Part<WorkflowContext, ?> code) {
        return Workflow.of(name, 1, Void.class, String.class, (none, w) -> String.valueOf(code.run(w)));
    }

    static Node.Builder node(Definition... definitions) {
        return Node.builder().inMemory().add(definitions);
    }

    static Run<String> start(Client client, Workflow<Void, String> workflow) {
        return get(client.start(workflow, workflow.name(), null));
    }

    static String result(Client client, Workflow<Void, String> workflow) {
        return get(start(client, workflow).result());
    }

    /** Runs a function straight through, and again with a replay after every record. Both must return the same. */
    static String outputOf(Part<WorkflowContext, ?> code, Definition... more) {
        Workflow<Void, String> workflow = workflow("test", code);
        try (Node plain = node(more).add(workflow).open();
                Node replaying = node(more).add(workflow).replayAlways(true).open()) {
            String output = result(plain, workflow);
            assertEquals(output, result(replaying, workflow));
            return output;
        }
    }

    /** Unlike join, this ends when the test times out. */
    static <T> T get(CompletableFuture<T> future) {
        return Request.await(future);
    }

    static FlotillaException failure(ErrorCode code, CompletableFuture<?> future) {
        FlotillaException error = assertThrows(FlotillaException.class, () -> get(future));
        assertEquals(code, error.code(), error.getMessage());
        return error;
    }

    /** Returns the result of some code, or the code or the class of its exception. */
    static String caught(Callable<?> code) {
        try {
            return String.valueOf(code.call());
        } catch (FlotillaException e) {
            return e.code().name();
        } catch (CancellationException e) {
            return "branch cancelled";
        } catch (Exception e) {
            return e.getClass().getSimpleName();
        }
    }

    static void eventually(BooleanSupplier condition) {
        while (!condition.getAsBoolean()) {
            LockSupport.parkNanos(5_000_000);
            assertFalse(Thread.interrupted(), "the condition never became true");
        }
    }

    static RunInfo settled(Run<?> run) {
        eventually(() -> get(run.describe()).status() != RunStatus.RUNNING);
        return get(run.describe());
    }

    static void assertContains(String part, String text) {
        assertTrue(text.contains(part), text);
    }
}
