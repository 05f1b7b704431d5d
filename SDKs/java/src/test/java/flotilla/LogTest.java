package flotilla;

import static flotilla.Fixtures.node;
import static flotilla.Fixtures.outputOf;
import static flotilla.Fixtures.settled;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.ByteArrayOutputStream;
import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;
import java.util.logging.StreamHandler;
import org.junit.jupiter.api.Test;

class LogTest {
    @Test
    void closingAwaitsTheThreadButGivesUpOnABlockedHandler() throws Exception {
        var thread = new CompletableFuture<Thread>();
        var released = new CompletableFuture<Boolean>();
        Logger logger = Logger.getLogger("flotilla");
        logger.setFilter(line -> !"block".equals(line.getMessage())
                || thread.complete(Thread.currentThread()) && released.join());
        var log = new Log();
        try {
            log.write(Level.ERROR, "block", null);
            thread.get();
            log.close(1);
        } finally {
            released.complete(false);
            logger.setFilter(null);
        }
        log.close(Long.MAX_VALUE);
        assertFalse(thread.get().isAlive());
    }

    @Test
    void aHandlerThatThrowsChangesNoRun() {
        var broken = new StreamHandler() {
            @Override
            public void publish(LogRecord line) {
                throw new IllegalStateException("the appender is down");
            }
        };
        StepAction refuse = step -> {
            throw new IllegalStateException("refused");
        };
        Workflow<Void, String> failing = workflow("failing", w -> {
            w.step("refuse", refuse);
            return null;
        });
        Logger logger = Logger.getLogger("flotilla");
        logger.addHandler(broken);
        try (Node node = node(failing).open()) {
            assertEquals(RunStatus.FAILED, settled(start(node, failing)).status());
            assertEquals("1", outputOf(w -> {
                w.logger().log(Level.WARNING, "counting");
                // The SDK logs that this Long becomes an Integer.
                return w.step("count", Object.class, step -> 1L);
            }));
        } finally {
            logger.removeHandler(broken);
        }
    }

    @Test
    void aLineIsWrittenEvenIfItsExceptionCannotBePrinted() {
        @SuppressWarnings("serial")
        class Broken extends RuntimeException {
            @Override
            public String getMessage() {
                return getCause().getMessage();
            }
        }
        var output = new ByteArrayOutputStream();
        var handler = new StreamHandler(output, new SimpleFormatter());
        Logger logger = Logger.getLogger("flotilla");
        logger.addHandler(handler);
        try {
            Log.failure("a branch failed", new Broken());
            Log.failure("a run failed", new IllegalStateException("refused", new Broken()));
        } finally {
            logger.removeHandler(handler);
            handler.close();
        }
        Fixtures.assertContains("a branch failed: " + Broken.class.getName(), output.toString());
        Fixtures.assertContains("a run failed: java.lang.IllegalStateException: refused", output.toString());
    }
}
