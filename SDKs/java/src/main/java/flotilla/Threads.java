package flotilla;

import java.util.ArrayDeque;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.Executor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BooleanSupplier;

/**
 * Supplies threads, and limits the platform threads that branches hold.
 *
 * <p>At the limit, an execution that needs a thread waits with its turn open. Such an execution cannot be evicted, so
 * executions that hold some threads and need more could wait for each other. One of them at a time may therefore exceed
 * the limit until it ends. Steps can also wait for other runs, so one more execution is let in for each second in which
 * no thread became free.
 */
final class Threads implements Executor {
    private record Waiter(Execution execution, Runnable branch) {}

    /** The platform threads that one execution may hold. */
    static final int PER_EXECUTION_MAX = 10_000;
    private static final ThreadFactory VIRTUAL = findVirtualThreads();
    private static final ThreadFactory STEPS = platform("flotilla-step");

    final boolean areVirtual;
    private final int limit;
    private final ThreadPoolExecutor pool = new ThreadPoolExecutor(
            0, Integer.MAX_VALUE, 5, TimeUnit.SECONDS, new SynchronousQueue<>(), platform("flotilla"));
    private final ReentrantLock lock = new ReentrantLock();
    /** An execution waits for at most one thread, because the new branch has its baton. */
    private final ArrayDeque<Waiter> waiters = new ArrayDeque<>();
    private final Set<Execution> exempt = new HashSet<>();
    private int used;
    private boolean hasReleased;

    Threads(boolean prefersVirtual, int limit) {
        areVirtual = prefersVirtual && VIRTUAL != null;
        this.limit = limit;
    }

    private static ThreadFactory findVirtualThreads() {
        if (Runtime.version().feature() < 21) return null;
        try {
            Class<?> builder = Class.forName("java.lang.Thread$Builder");
            Object virtual = Thread.class.getMethod("ofVirtual").invoke(null);
            builder.getMethod("name", String.class).invoke(virtual, "flotilla");
            builder.getMethod("inheritInheritableThreadLocals", boolean.class).invoke(virtual, false);
            return (ThreadFactory) builder.getMethod("factory").invoke(virtual);
        } catch (ReflectiveOperationException e) {
            return null;
        }
    }

    static boolean hasVirtual() {
        return VIRTUAL != null;
    }

    static ThreadFactory platform(String name) {
        var count = new AtomicInteger();
        return task -> {
            var thread = new Thread(null, task, name + "-" + count.incrementAndGet(), 2 << 20, false);
            thread.setDaemon(true);
            thread.setContextClassLoader(Threads.class.getClassLoader());
            return thread;
        };
    }

    /** Runs a task at once, outside the limit. */
    @Override
    public void execute(Runnable task) {
        if (areVirtual) {
            VIRTUAL.newThread(task).start();
        } else {
            pool.execute(task);
        }
    }

    /**
     * Runs a task on a new platform thread, so that it shares no thread-local state with another caller's. Code that
     * computes on a virtual thread would hold up all others on its carrier.
     */
    static void startAlone(Runnable task) {
        STEPS.newThread(task).start();
    }

    /** Starts a branch now or later. It must call {@link #release} when it ends. */
    void start(Execution execution, boolean isFirst, Runnable branch) {
        var waiter = new Waiter(execution, branch);
        if (areVirtual) {
            launch(waiter);
            return;
        }
        boolean starts;
        lock.lock();
        try {
            if (used >= limit && !isFirst && exempt.isEmpty()) exempt.add(execution);
            starts = used < limit || exempt.contains(execution);
            if (starts) {
                used++;
            } else if (isFirst) {
                waiters.addLast(waiter);
            } else {
                waiters.addFirst(waiter);
            }
        } finally {
            lock.unlock();
        }
        if (starts) launch(waiter);
    }

    private void launch(Waiter waiter) {
        try {
            // A thread of the pool would pass its thread-local values on to another run.
            (areVirtual ? VIRTUAL : pool.getThreadFactory()).newThread(waiter.branch).start();
        } catch (OutOfMemoryError e) {
            admit(() -> {
                used--;
                return false;
            });
            waiter.execution.failToStart("the system cannot start another thread: " + e.getMessage());
        }
    }

    void release() {
        admit(() -> {
            hasReleased = true;
            return --used < limit;
        });
    }

    /** Notes that an execution has no branches left. */
    void forget(Execution execution) {
        admit(() -> {
            Waiter next = waiters.peek();
            return exempt.remove(execution) && exempt.isEmpty() && next != null && next.execution.hasThreads()
                    && exempt.add(next.execution);
        });
    }

    void tick() {
        admit(() -> {
            boolean isStuck = !hasReleased && !waiters.isEmpty();
            hasReleased = false;
            if (isStuck) exempt.add(waiters.peek().execution);
            return isStuck;
        });
    }

    /** Makes a change under the lock, and starts the first waiter if the change returns true. */
    private void admit(BooleanSupplier change) {
        if (areVirtual) return;
        Waiter next;
        lock.lock();
        try {
            next = change.getAsBoolean() ? waiters.poll() : null;
            if (next != null) used++;
        } finally {
            lock.unlock();
        }
        if (next != null) launch(next);
    }

    /** Returns whether the execution was waiting. If so, the caller has its baton. */
    boolean withdraw(Execution execution) {
        if (areVirtual) return false;
        lock.lock();
        try {
            return waiters.removeIf(waiter -> waiter.execution == execution);
        } finally {
            lock.unlock();
        }
    }

    /** Lets idle threads end. Late tasks, such as branches that unwind, still run. */
    void close() {
        pool.setKeepAliveTime(1, TimeUnit.MILLISECONDS);
    }
}
