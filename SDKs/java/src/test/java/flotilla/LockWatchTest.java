package flotilla;

import static flotilla.Fixtures.get;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.ReentrantLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(20)
class LockWatchTest {
    private static void watchForAMinute(Execution execution) {
        for (int second = 0; second < 60; second++) execution.watch();
    }

    @Test
    void aHandlerThatWaitsForTheLockOfAnotherPausesTheRun() {
        for (boolean isMonitor : List.of(true, false)) {
            var blocked = new CompletableFuture<Execution>();
            var workflow = Fixtures.workflow("account", w -> {
                var lock = new ReentrantLock();
                var count = new AtomicInteger();
                w.handle(Fixtures.WORD, word -> {
                    if (count.incrementAndGet() == 2) blocked.complete(w.execution);
                    if (!isMonitor) lock.lock();
                    synchronized (count) {
                        w.sleep(Fixtures.DAY);
                    }
                });
                w.sleep(Fixtures.DAY);
                return null;
            });
            // The threads never end, and a virtual one would keep its carrier.
            try (Node node = Fixtures.node(workflow).virtualThreads(false).open()) {
                Run<String> run = Fixtures.start(node, workflow);
                for (String word : List.of("a", "b")) get(run.signal(Fixtures.WORD, word));
                Fixtures.eventually(() -> {
                    watchForAMinute(get(blocked));
                    return get(run.describe()).status() == RunStatus.PAUSED;
                });
                Fixtures.assertContains("LockWatchTest.java", get(run.describe()).reason().orElseThrow());
            }
        }
    }

    @Test
    void otherWaitsAndRunsWithoutHandlersDoNotPause() {
        for (boolean hasHandler : List.of(true, false)) {
            var blocked = new CompletableFuture<Fiber>();
            var release = new CompletableFuture<Void>();
            var lock = new ReentrantLock();
            lock.lock();
            var workflow = Fixtures.workflow("slow", w -> {
                if (hasHandler) w.handle(Fixtures.WORD, word -> { });
                return w.fork(() -> {
                    blocked.complete(w.execution.running);
                    if (hasHandler) release.join(); else lock.lock();
                    return "done";
                }).join();
            });
            try (Node node = Fixtures.node(workflow).open()) {
                Run<String> run = Fixtures.start(node, workflow);
                Fixtures.eventually(() -> get(blocked).thread.getState() == Thread.State.WAITING);
                watchForAMinute(get(blocked).execution);
                release.complete(null);
                lock.unlock();
                assertEquals("done", get(run.result()));
            }
        }
    }
}
