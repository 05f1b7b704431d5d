package flotilla;

import static flotilla.Fixtures.eventually;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.settled;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.SocketException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Predicate;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ClosingTest {
    private final AtomicInteger attempts = new AtomicInteger();
    private volatile Node first;

    /** Fails a step at the close, with an exception that its predicate refuses. Returns the status after a restart. */
    private RunStatus failAtClose(Path data, StepOptions options, Predicate<StepContext> isDue) {
        StepOptions refusing = options.retry(Retry.attempts(3).retryIf(error -> false));
        Workflow<Void, String> paying = workflow("paying", w -> w.step("charge", String.class, refusing, step -> {
            if (attempts.incrementAndGet() > 1) return "paid";
            eventually(() -> isDue.test(step));
            throw new IOException("no reply");
        }));
        try (Node node = Node.builder().data(data).add(paying).open()) {
            first = node;
            start(node, paying);
            eventually(() -> attempts.get() > 0);
        }
        try (Node node = Node.builder().data(data).add(paying).open()) {
            return settled(node.run(paying, "paying")).status();
        }
    }

    @Test
    void aStepThatHandsOverAtTheCloseRunsAgainDespiteItsPredicate(@TempDir Path data) {
        assertEquals(RunStatus.COMPLETED, failAtClose(data, StepOptions.defaults(), StepContext::isClosing));
        assertEquals(2, attempts.get());
    }

    @Test
    void aStepThatFailsUnawareOfTheCloseRunsAgainDespiteItsPredicate(@TempDir Path data) {
        assertEquals(RunStatus.COMPLETED, failAtClose(data, StepOptions.defaults(), step -> first.host.isClosing()));
    }

    @Test
    void thePredicateOfAnAtMostOnceStepStandsAtTheClose(@TempDir Path data) {
        assertEquals(RunStatus.FAILED, failAtClose(data, StepOptions.defaults().atMostOnce(), StepContext::isClosing));
        assertEquals(1, attempts.get());
    }

    @Test
    void aBrokenSocketCountsAsASymptomOfTheExit() {
        assertTrue(ExitSymptoms.namesClosing(new UncheckedIOException(new SocketException("Broken pipe"))));
    }

    /** Serves beside a thread that only a shutdown hook stops, like that of a web server. */
    static final class Server {
        private Server() {}

        public static void main(String[] arguments) {
            Thread main = Thread.currentThread();
            var stopped = new CompletableFuture<Void>();
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                System.out.println("hook");
                stopped.complete(null);
            }));
            Node node = node().open();
            new Thread(() -> {
                // Once serve() waits, it has installed its signal handlers.
                eventually(() -> Arrays.toString(main.getStackTrace()).contains("CountDownLatch.await"));
                System.out.println("serving");
                get(stopped);
            }).start();
            node.serve();
            System.out.println("returned");
        }
    }

    @Test
    void anotherThreadDoesNotKeepTheJvmAliveAfterASignalHasEndedServe(@TempDir Path folder) throws Exception {
        Path output = folder.resolve("output");
        Process child = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Dflotilla.cache=" + folder.resolve("cache"),
                "-cp", System.getProperty("java.class.path"), Server.class.getName())
                .redirectOutput(output.toFile()).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        try {
            eventually(() -> output.toFile().length() > 0 || !child.isAlive());
            child.destroy();
            assertTrue(child.waitFor(30, TimeUnit.SECONDS), "the JVM is still alive");
            assertEquals(143, child.exitValue());
            assertEquals(List.of("serving", "returned", "hook"), Files.readAllLines(output));
        } finally {
            child.destroyForcibly();
        }
    }
}
