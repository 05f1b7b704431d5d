package flotilla;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.FileInputStream;
import java.io.IOException;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.locks.LockSupport;

/** Tells whether the death of a subprocess may be behind a failure. No exception says so in Java. */
final class Subprocesses {
    private static final long RECENT_NANOS = 1_000_000_000;
    /** The place of cminflt in /proc/self/stat, after the command's name. */
    private static final int CHILD_FAULTS = 8;

    private long faults = childFaults();
    private long changedAt = System.nanoTime() - RECENT_NANOS;

    boolean mayHaveJustDied() {
        // A step can see a closed pipe before the process is reaped.
        return reapers().stream().anyMatch(thread -> thread.getState() == Thread.State.RUNNABLE) || hasJustEnded();
    }

    synchronized boolean hasJustEnded() {
        if (reapers().isEmpty()) return false;
        long latest = childFaults();
        if (latest == 0 || latest != faults) changedAt = System.nanoTime();
        faults = latest;
        return System.nanoTime() - changedAt < RECENT_NANOS;
    }

    /** An end counts from when it is noticed. Without this, an old one would seem recent at the next failure. */
    void watchUntil(Future<?> end) {
        var watcher = new Thread(() -> {
            while (!end.isDone()) {
                hasJustEnded();
                LockSupport.parkNanos(RECENT_NANOS / 10);
            }
        }, "flotilla-subprocesses");
        watcher.setDaemon(true);
        watcher.start();
    }

    /** The JDK waits for each process on such a thread, which then idles for a minute. */
    private static List<Thread> reapers() {
        ThreadGroup root = Thread.currentThread().getThreadGroup();
        while (root.getParent() != null) root = root.getParent();
        var threads = new Thread[2 * root.activeCount()];
        return Arrays.stream(threads, 0, root.enumerate(threads))
                .filter(thread -> thread.getName().startsWith("process reaper")).toList();
    }

    /** Returns a number that grows whenever a subprocess is reaped, or 0 if the system does not count. */
    private static long childFaults() {
        try (var file = new FileInputStream("/proc/self/stat")) {
            String line = new String(file.readAllBytes(), ISO_8859_1);
            return Long.parseLong(line.substring(line.lastIndexOf(')') + 2).split(" ")[CHILD_FAULTS]);
        } catch (IOException | RuntimeException e) {
            return 0;
        }
    }
}
