package flotilla;

import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.outputOf;
import static flotilla.Fixtures.result;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.type.TypeFactory;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The SDK inside a program that has concerns of its own. */
class GuestTest {
    private static boolean hasOwnLoader() {
        return Thread.currentThread().getContextClassLoader() == GuestTest.class.getClassLoader();
    }

    @Test
    void codeGetsItsOwnClassLoaderAndNotThatOfACaller() throws Exception {
        ClassLoader before = Thread.currentThread().getContextClassLoader();
        try (var foreign = new URLClassLoader(new URL[0])) {
            Thread.currentThread().setContextClassLoader(foreign);
            assertEquals("true true", outputOf(w -> hasOwnLoader() + " " + w.step("s", Boolean.class, s -> hasOwnLoader())));
        } finally {
            Thread.currentThread().setContextClassLoader(before);
        }
    }

    @Test
    void aMethodOfAnObjectSeesNoThreadLocalOfAnEarlierCall() {
        var caller = new ThreadLocal<String>();
        var swap = ObjectMethod.of("swap", String.class, String.class);
        var desk = DurableObject.of("desk", 1, Integer.class, 0).on(swap, (state, name) -> {
            String before = String.valueOf(caller.get());
            caller.set(name);
            return before;
        });
        try (Node node = node(desk).open()) {
            for (int i = 0; i < 20; i++) assertEquals("null", get(node.call(desk, "key" + i, swap, "Ann")));
        }
    }

    @Test
    void aQueryHandlerSeesNoThreadLocalOfAnotherRun() {
        var caller = new ThreadLocal<String>();
        var swap = Query.of("swap", String.class, String.class);
        Workflow<Void, String> desk = workflow("desk", w -> {
            w.answer(swap, name -> {
                String before = String.valueOf(caller.get());
                caller.set(name);
                return before;
            });
            return "done";
        });
        try (Node node = node(desk).open()) {
            for (int i = 0; i < 20; i++) {
                Run<String> run = get(node.start(desk, "desk" + i, null));
                get(run.result());
                assertEquals("null", get(run.query(swap, "Ann")));
            }
        }
    }

    @Test
    void aFullHeapWhileAStepIsAnsweredStopsTheNodeAndHangsNothing() {
        var host = Host.open("node", node());
        var closed = host.whenClosed();
        new Work(host, new Frame(Wire.ATTEMPT)).start(Threads::startAlone, () -> {
            throw new OutOfMemoryError("Java heap space");
        });
        Fixtures.assertContains("Java heap space", get(closed.handle((none, error) -> error.getMessage())));
        host.close();
    }

    @Test
    void aStepNeverRunsOnAVirtualThread() {
        assertEquals("false", outputOf(
                w -> w.step("s", Boolean.class, s -> Thread.currentThread().toString().startsWith("VirtualThread"))));
    }

    @Test
    void aSignalWithoutASenderGetsOneThatTheRunForgets() {
        Workflow<Void, String> listen = workflow("listen", w -> w.receive(WORD));
        try (Node node = node(listen).open()) {
            Run<String> run = start(node, listen);
            get(run.signal(WORD, "hello"));
            get(run.result());
            Fixtures.assertContains("\"sender\":\"~", get(run.history()).toString());
        }
    }

    /** Exits while a step runs. Its own hook breaks the step, and closes the node later. */
    static final class Exiting {
        private static final Retry ONLY_IO = Retry.attempts(3).retryIf(java.io.IOException.class::isInstance);

        private Exiting() {}

        public static void main(String[] arguments) throws InterruptedException {
            exit(arguments[0], Fixtures.DAY, (node, run) -> {
                for (int i = 0; i < 2; i++) {
                    assertEquals(ErrorCode.STOPPED, get(run.result().handle((none, e) -> ((FlotillaException) e).code())));
                }
                get(run.history());
            });
        }

        static void exit(String data, Duration closeTimeout, BiConsumer<Node, Run<String>> drain)
                throws InterruptedException {
            var started = new CountDownLatch(1);
            var poolClosed = new CountDownLatch(1);
            Workflow<Void, String> save = workflow("save", w -> w.step("save", String.class, ONLY_IO, step -> {
                started.countDown();
                poolClosed.await();
                throw new IllegalStateException("the pool is closed");
            }));
            Node node = Node.builder().data(Path.of(data)).add(save).closeOnExit(false).closeTimeout(closeTimeout).open();
            Run<String> run = start(node, save);
            started.await();
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                poolClosed.countDown();
                drain.accept(node, run);
                node.close();
                Runtime.getRuntime().halt(0);
            }));
            System.exit(1);
        }
    }

    /** Its drain lasts as long as the node does. */
    static final class ExitingSlowly {
        private ExitingSlowly() {}

        public static void main(String[] arguments) throws InterruptedException {
            Exiting.exit(arguments[0], Duration.ofMillis(200), (node, run) -> get(node.whenClosed()));
        }
    }

    @Test
    void aDrainThatOutlastsTheCloseTimeoutRecordsNoFailure(@TempDir Path folder) throws Exception {
        assertStepRunsAgainAfter(ExitingSlowly.class, folder);
    }

    @Test
    void aStepThatAnotherShutdownHookBreaksRunsAgain(@TempDir Path folder) throws Exception {
        assertStepRunsAgainAfter(Exiting.class, folder);
    }

    /** Begins to exit only after its step has failed of the death of a subprocess. */
    static final class Signalled {
        private Signalled() {}

        public static void main(String[] arguments) {
            Host.signalDelay = Duration.ofSeconds(20);
            var failed = new CompletableFuture<Thread>();
            Retry never = Retry.attempts(3).retryIf(error -> !failed.complete(Thread.currentThread()));
            Workflow<Void, String> save = workflow("save", w -> w.step("save", String.class, never, step -> {
                throw new IllegalStateException("status " + new ProcessBuilder("sh", "-c", "kill $$").start().waitFor());
            }));
            Node.builder().data(Path.of(arguments[0])).add(save).open().start(save, "save", null);
            Thread thread = failed.join();
            while (thread.getState() == Thread.State.RUNNABLE) Thread.onSpinWait();
            System.exit(0);
        }
    }

    @Test
    void aStepWhoseSubprocessDiesJustBeforeTheExitRunsAgain(@TempDir Path folder) throws Exception {
        assertStepRunsAgainAfter(Signalled.class, folder);
    }

    /** Its hook closes the node only after the run has ended, as a server that drains its requests does. */
    static final class Draining {
        private Draining() {}

        public static void main(String[] arguments) throws InterruptedException {
            var started = new CountDownLatch(1);
            var exiting = new CountDownLatch(1);
            Workflow<Void, String> pay = workflow("pay", w -> Fixtures.caught(() -> w.step("pay", String.class, step -> {
                started.countDown();
                exiting.await();
                throw new java.net.SocketTimeoutException("the bank does not answer");
            })));
            Node node = node(pay).closeOnExit(false).closeTimeout(Fixtures.DAY).open();
            Run<String> run = start(node, pay);
            started.await();
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                exiting.countDown();
                get(run.result());
                node.close();
            }));
            System.exit(0);
        }
    }

    @Test
    void anOrdinaryFailureDoesNotStallAHookThatWaitsForItsRun(@TempDir Path folder) throws Exception {
        runToItsEnd(Draining.class, folder);
    }

    @Test
    void aStepWhoseSubprocessDiesOfASignalRunsAgainAfterADrainThatOutlastsItsTimeout(@TempDir Path folder)
            throws Exception {
        var died = new CompletableFuture<Void>();
        Retry once = Retry.attempts(1).attemptTimeout(Duration.ofSeconds(1));
        Workflow<Void, String> save = workflow("save", w -> w.step("save", String.class, once, step -> {
            if (died.complete(null)) throw new IllegalStateException("exit code 143");
            return "saved";
        }));
        try (Node node = Node.builder().data(folder).add(save).open()) {
            assertEquals(143, new ProcessBuilder("sh", "-c", "kill $$").start().waitFor());
            Run<String> run = start(node, save);
            get(died);
            // If the failure or a timeout were recorded, the run would end within this time.
            get(run.result().exceptionally(e -> null).completeOnTimeout(null, 1_500, TimeUnit.MILLISECONDS));
        }
        try (Node node = Node.builder().data(folder).add(save).open()) {
            assertEquals("saved", result(node, save));
        }
    }

    /** Returns the data directory. */
    private static Path runToItsEnd(Class<?> program, Path folder) throws Exception {
        Path data = folder.resolve("data");
        Process child = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-Dflotilla.cache=" + folder.resolve("cache"), "-cp",
                System.getProperty("java.class.path"), program.getName(), data.toString())
                .redirectErrorStream(true).redirectOutput(folder.resolve("log").toFile()).start();
        try {
            assertEquals(0, child.waitFor());
        } finally {
            child.destroyForcibly();
        }
        return data;
    }

    private static void assertStepRunsAgainAfter(Class<?> program, Path folder) throws Exception {
        Path data = runToItsEnd(program, folder);
        Workflow<Void, String> save = workflow("save", w -> w.step("save", String.class, step -> "saved"));
        try (Node node = Node.builder().data(data).add(save).open()) {
            assertEquals("saved", result(node, save));
        }
    }

    @Test
    void closingOnAnInterruptedThreadLetsAStepFinish() throws InterruptedException {
        var started = new CountDownLatch(1);
        var finished = new CompletableFuture<Void>();
        Workflow<Void, String> slow = workflow("slow", w -> w.step("slow", Boolean.class, step -> {
            started.countDown();
            Thread.sleep(300);
            return finished.complete(null);
        }));
        try (Node node = node(slow).open()) {
            start(node, slow);
            started.await();
            Thread.currentThread().interrupt();
        }
        assertTrue(Thread.interrupted());
        assertTrue(finished.isDone());
    }

    @Test
    void theApplicationsClassesStayOutOfJacksonsGlobalCache() {
        assertNotSame(JacksonCodec.defaultMapper().constructType(GuestTest.class),
                TypeFactory.defaultInstance().constructType(GuestTest.class));
    }

    /** Serves on a thread that never ends, while main waits for a shutdown hook, as with a web server. */
    static final class ServingInAPool {
        private ServingInAPool() {}

        public static void main(String[] arguments) throws Exception {
            Node node = node().closeOnExit(false).open();
            var closed = node.whenClosed();
            Runtime.getRuntime().addShutdownHook(new Thread(() -> Runtime.getRuntime().halt(closed.isDone() ? 0 : 1)));
            var pool = java.util.concurrent.Executors.newSingleThreadExecutor();
            Thread thread = pool.submit(Thread::currentThread).get();
            pool.execute(node::serve);
            Fixtures.eventually(() -> java.util.Arrays.toString(thread.getStackTrace()).contains("CountDownLatch.await"));
            new ProcessBuilder("sh", "-c", "kill " + ProcessHandle.current().pid()).start();
            Thread.currentThread().join();
        }
    }

    @Test
    void aSignalEndsAJvmThatServesOnAnotherThreadThanMain(@TempDir Path folder) throws Exception {
        runToItsEnd(ServingInAPool.class, folder);
    }
}
