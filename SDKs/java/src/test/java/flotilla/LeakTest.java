package flotilla;

import static flotilla.Fixtures.MOMENT;
import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.eventually;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class LeakTest {
    private record Usage(long threads, long files, long nativeKilobytes, long heapKilobytes) {}

    private static final int BATCH = 100;

    private static Usage usage() throws IOException {
        System.gc();
        long heap = ManagementFactory.getMemoryMXBean().getHeapMemoryUsage().getUsed() >> 10;
        long resident = 0;
        boolean isHeap = false;
        for (String line : Files.readAllLines(Path.of("/proc/self/smaps"))) {
            // With compressed pointers, the JVM maps a small heap below 4 GiB.
            if (Character.digit(line.charAt(0), 16) >= 0 && line.indexOf('-') > 0) isHeap = line.indexOf('-') <= 8;
            if (line.startsWith("Anonymous:") && !isHeap) resident += Long.parseLong(line.replaceAll("\\D", ""));
        }
        try (Stream<Path> files = Files.list(Path.of("/proc/self/fd"))) {
            return new Usage(ManagementFactory.getThreadMXBean().getThreadCount(), files.count(), resident, heap);
        }
    }

    @Test
    void threadsAndMemoryDoNotGrowWithCompletedEvictedAndCancelledRuns() throws IOException {
        int runs = Integer.parseInt(System.getenv().getOrDefault("FLOTILLA_RUNS", "1000"));
        var live = new AtomicInteger();
        var executions = new AtomicInteger();
        Workflow<Integer, String> mixed = Workflow.of("mixed", 1, Integer.class, String.class, (kind, w) -> {
            executions.incrementAndGet();
            live.incrementAndGet();
            try {
                w.step("s", step -> { });
                return kind == 0 ? "done" : w.fork(() -> w.receive(WORD)).join();
            } finally {
                live.decrementAndGet();
            }
        });
        try (Node node = node(mixed).evictAfter(MOMENT).set("keep-finished", 100).set("keep-failed", 100).open()) {
            Usage warm = null;
            for (int done = BATCH; done <= runs; done += BATCH) {
                List<Run<String>> batch = IntStream.range(done, done + BATCH)
                        .mapToObj(i -> node.start(mixed, "r" + i, i % 4))
                        .toList().stream().map(Fixtures::get).toList();
                List<CompletableFuture<String>> results = batch.stream().map(Run::result).toList();
                // Half of the batches are evicted first, and the others end while they have their threads.
                if (done / BATCH % 2 == 0) eventually(() -> live.get() == 0);
                for (int i = 0; i < BATCH; i += 4) {
                    batch.get(i + 1).signal(WORD, "done");
                    batch.get(i + 2).cancel("test");
                    batch.get(i + 3).terminate("test");
                }
                for (int i = 0; i < BATCH; i++) {
                    CompletableFuture<String> result = results.get(i);
                    assertEquals(List.of("done", "done", "CANCELLED", "TERMINATED").get(i % 4),
                            caught(() -> get(result)));
                }
                if (done % (runs / 5) != 0) continue;
                eventually(() -> live.get() == 0 && node.host.executions.isEmpty() && node.host.works.isEmpty());
                Usage now = usage();
                System.out.println(done + " runs, " + executions + " executions: " + now);
                if (warm == null) warm = now;
                assertTrue(now.threads < warm.threads + 4 * BATCH && now.files <= warm.files + 4
                        && now.nativeKilobytes < warm.nativeKilobytes + 65_536
                        && now.heapKilobytes < warm.heapKilobytes + 4_096, warm + " grew to " + now);
            }
            assertTrue(executions.get() > runs, "no run was evicted");
        }
    }

    @Test
    void closedNodesLeaveNoThreadsOrFiles() throws IOException {
        Workflow<Void, String> waiting = workflow("waiting", w -> w.fork(() -> w.receive(WORD)).join());
        node().open().close();
        Usage before = usage();
        for (int i = 0; i < 10; i++) {
            try (Node node = node(waiting).open()) {
                start(node, waiting).result();
            }
        }
        eventually(() -> ManagementFactory.getThreadMXBean().getThreadCount() <= before.threads);
        assertTrue(usage().files <= before.files);
    }
}
