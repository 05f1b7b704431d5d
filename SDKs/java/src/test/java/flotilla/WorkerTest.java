package flotilla;

import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.eventually;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.function.IntFunction;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Workers on a stock node, which has none of their code. */
class WorkerTest {
    private static final String COMMAND =
            Path.of(System.getenv("FLOTILLA_LIBRARY")).resolveSibling("flotilla").toString();

    /** A worker whose step lasts until it closes. The process then waits for another signal. */
    static final class FirstWorker {
        private FirstWorker() {}

        public static void main(String[] arguments) throws InterruptedException {
            Thread main = Thread.currentThread();
            Workflow<Void, String> trip = trip(step -> {
                eventually(() -> isServing(main));
                System.out.println("in the step");
                eventually(step::isClosing);
                return "first";
            });
            WorkflowWorker worker =
                    registered(worker(arguments[0], trip).reconnectWindow(Duration.ofSeconds(10)).closeOnExit(false));
            worker.start(trip, "trip", null);
            worker.serve();
            System.out.println("closed");
            main.join();
        }
    }

    /** Serves three nodes, and closes the first. The process then waits for two signals. */
    static final class ThreeNodes {
        private ThreeNodes() {}

        public static void main(String[] arguments) throws InterruptedException {
            List<Node> nodes = Stream.generate(() -> Fixtures.node().closeOnExit(false).open()).limit(3).toList();
            List<Thread> threads = nodes.stream().map(node -> new Thread(node::serve)).toList();
            for (Thread thread : threads) {
                thread.start();
                eventually(() -> isServing(thread));
            }
            nodes.get(0).close();
            threads.get(0).join();
            System.out.println("serving");
            for (Thread thread : threads) thread.join();
            System.out.println("closed");
            Thread.currentThread().join();
        }
    }

    private static boolean isServing(Thread thread) {
        return List.of(thread.getStackTrace()).toString().contains("CountDownLatch.await");
    }

    private final List<Process> processes = new ArrayList<>();

    @AfterEach
    void endProcesses() {
        processes.forEach(Process::destroyForcibly);
    }

    private Process launch(String... words) throws IOException {
        Process process = new ProcessBuilder(words).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        processes.add(process);
        return process;
    }

    private Process launchJava(String mainClass, String address) throws IOException {
        return launch(Path.of(System.getProperty("java.home"), "bin", "java").toString(), "-XX:TieredStopAtLevel=1",
                "-XX:-UsePerfData", "-Dflotilla.cache=" + System.getProperty("flotilla.cache", ""),
                "-cp", System.getProperty("java.class.path"), mainClass, address);
    }

    private String stockNode() throws IOException {
        return launch(COMMAND, "dev", "--memory", "--http", "127.0.0.1:0", "--listen", "127.0.0.1:0").inputReader()
                .lines().filter(line -> line.contains("http://")).findFirst().orElseThrow().split("/")[2];
    }

    private static WorkflowWorker.Builder worker(String address, Definition... definitions) {
        return WorkflowWorker.builder().join(address).queue("shop").add(definitions);
    }

    /** Opens a worker and waits for its registration, which {@code open} does for only 3 s. */
    private static WorkflowWorker registered(WorkflowWorker.Builder builder) {
        try (var lines = new Fixtures.Lines()) {
            WorkflowWorker worker = builder.open();
            eventually(() -> lines.all.toString().contains("from queue shop"));
            return worker;
        }
    }

    private static Workflow<Void, String> trip(StepFunction<String> where) {
        return workflow("trip", w -> w.step("from", String.class, where) + " to " + w.step("to", String.class, where));
    }

    private static Workflow<Void, String> pinnedOn(String build) {
        return workflow("pinned", w -> w.receive(WORD) + build).pinned().strict();
    }

    @Test
    void theTutorialsWorkerServesAStartFromTheCommandLine() throws Exception {
        String address = stockNode();
        Process worker = launchJava("ShopWorker", address);
        Process start;
        // The start fails until the worker has registered.
        do {
            start = launch(COMMAND, "workflow", "start", "order", "--input", "\"kettle\"", "--wait", "--http", address);
        } while (start.waitFor() != 0 && worker.isAlive());
        assertEquals("\"shipped kettle\"", start.inputReader().readLine());
    }

    @Test
    void aWorkerBringsItsObjectsAndNoOtherQueueCanTakeThem() throws IOException {
        String address = stockNode();
        var add = ObjectMethod.of("add", Integer.class, Integer.class);
        var counter = DurableObject.of("counter", 1, Integer.class, 40).on(add, (state, more) -> state.get() + more);
        try (var worker = registered(worker(address, counter).health("127.0.0.1:0").concurrency(100_000)
                .gracePeriod(Duration.ofMinutes(1)).reconnectWindow(Duration.ofSeconds(1))
                .stallTimeout(Duration.ofMinutes(1)))) {
            assertEquals(42, get(worker.call(counter, "key", add, 2)));
            long began = System.nanoTime();
            var error = assertThrows(FlotillaException.class, () -> {
                try (var other = worker(address, counter).queue("other").open()) {
                    // Only a refusal that open has stopped waiting for may come later.
                    assertTrue(System.nanoTime() - began >= Duration.ofSeconds(3).toNanos());
                    get(other.whenClosed());
                }
            });
            assertEquals(ErrorCode.CONFLICT, error.code());
            assertContains("shop", error.getMessage());
        }
    }

    @Test
    void aPinnedRunWaitsForItsBuild() throws IOException {
        String address = stockNode();
        try (var old = registered(worker(address, pinnedOn("a")).build("a"))) {
            Run<String> run = get(old.start(pinnedOn(""), "old", null));
            // The run has its build before the function begins, and at first it waits for a worker.
            eventually(() -> get(run.describe()).json().get("waits").toString().contains("\"signal\""));
            assertEquals(Optional.of("a"), get(run.describe()).build());
        }
        try (var next = registered(worker(address, pinnedOn("b")).build("b"))) {
            get(next.run("old").signal(WORD, "on "));
            Run<String> run = get(next.start(pinnedOn(""), "new", null));
            get(run.signal(WORD, "on "));
            assertEquals("on b", get(run.result()));
            try (var old = registered(worker(address, pinnedOn("a")).build("a"))) {
                assertEquals("on a", get(old.run(pinnedOn(""), "old").result()));
            }
        }
    }

    @Test
    void sigtermHandsARunOverWithoutRepeatingItsStepAndRestoresTheHandler() throws Exception {
        String address = stockNode();
        Process first = launchJava(FirstWorker.class.getName(), address);
        assertEquals("in the step", first.inputReader().readLine());
        Workflow<Void, String> trip = trip(step -> "second");
        try (var second = registered(worker(address, trip))) {
            // Unlike Process.destroy, this leaves the output open.
            first.toHandle().destroy();
            assertEquals("first to second", get(second.run(trip, "trip").result()));
        }
        assertEquals("closed", first.inputReader().readLine());
        first.destroy();
        assertEquals(143, first.waitFor());
    }

    @Test
    void oneSignalEndsEveryServeAndTheLastOneRestoresTheHandler() throws Exception {
        Process process = launchJava(ThreeNodes.class.getName(), "");
        assertEquals("serving", process.inputReader().readLine());
        process.toHandle().destroy();
        assertEquals("closed", process.inputReader().readLine());
        process.destroy();
        assertEquals(143, process.waitFor());
    }

    @Test
    void theDefaultLimitsLeaveRoomForTheGracePeriodAndTheConcurrency() {
        assertEquals(30, Node.builder().closeLimit().toSeconds());
        assertEquals(100, Node.builder().set("step-grace-period", "1m30s").closeLimit().toSeconds());
        assertEquals(40, WorkflowWorker.builder().closeLimit().toSeconds());
        assertEquals(310, WorkflowWorker.builder().gracePeriod(Duration.ofMinutes(5)).closeLimit().toSeconds());
        assertEquals(10_000, WorkflowWorker.builder().concurrency(10_000).threadLimit());
        assertEquals(5, WorkflowWorker.builder().maxThreads(5).concurrency(10_000).threadLimit());
    }

    @Test
    void aForkTakesAVersionAndFiltersTakeAVersionAndABuild() throws IOException {
        IntFunction<Workflow<Void, Integer>> of = version -> Workflow.of("test", version, Void.class, Integer.class,
                (none, w) -> w.step("version", Integer.class, step -> version)).pinned();
        try (var worker = registered(worker(stockNode(), of.apply(1), of.apply(2)).build("a"))) {
            Run<Integer> run = get(worker.start(of.apply(1), "run", null));
            assertEquals(1, get(run.result()));
            assertEquals(2, get(get(run.fork("version", "fork", 2)).result()));
            assertEquals(1, get(worker.count(RunFilter.all().type("test").version(2))));
            assertEquals(2, get(worker.count(RunFilter.all().build("a"))));
            assertEquals(0, get(worker.count(RunFilter.all().build("b"))));
        }
    }
}
