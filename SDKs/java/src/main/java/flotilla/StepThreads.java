package flotilla;

import java.util.ArrayDeque;
import java.util.concurrent.Executor;
import java.util.concurrent.locks.LockSupport;

/**
 * Platform threads for the steps of one execution, so that they share no thread-local state with other code.
 *
 * <p>A thread is slow to start, so it waits for the next step. A ThreadPoolExecutor would spin and set a kernel timer
 * for each wait. Here a thread that is reused often waits without either, until {@link #sweep} ends it.
 */
final class StepThreads implements Executor {
    private static final Runnable END = () -> { };
    private static final long IDLE_NANOSECONDS = 200_000_000;
    private static final int TIMED_WAITS = 8;

    /** The thread that has waited longest is last. */
    private final ArrayDeque<Runner> idle = new ArrayDeque<>(2);
    private boolean isClosed;

    @Override
    public void execute(Runnable task) {
        Runner runner;
        synchronized (this) {
            runner = idle.pollFirst();
        }
        if (runner != null) runner.hand(task); else Threads.startAlone(new Runner(task));
    }

    /** Ends the threads that have waited long enough. */
    synchronized void sweep() {
        while (!idle.isEmpty() && (isClosed || idle.getLast().nanosecondsLeft() <= 0)) idle.removeLast().hand(END);
    }

    /** Running steps continue. */
    synchronized void close() {
        isClosed = true;
        sweep();
    }

    private final class Runner implements Runnable {
        private volatile Runnable next;
        private Thread thread;
        private long idleSince;

        Runner(Runnable first) {
            next = first;
        }

        void hand(Runnable task) {
            next = task;
            LockSupport.unpark(thread);
        }

        long nanosecondsLeft() {
            return idleSince + IDLE_NANOSECONDS - System.nanoTime();
        }

        @Override
        public void run() {
            thread = Thread.currentThread();
            for (long count = 0; next != END; count++) {
                next.run();
                next = null;
                synchronized (StepThreads.this) {
                    if (isClosed) return;
                    idleSince = System.nanoTime();
                    idle.addFirst(this);
                }
                await(count < TIMED_WAITS);
            }
        }

        private void await(boolean isTimed) {
            while (next == null) {
                // An interrupted thread would not park.
                Thread.interrupted();
                if (!isTimed) {
                    LockSupport.park(this);
                } else if (nanosecondsLeft() > 0) {
                    LockSupport.parkNanos(this, nanosecondsLeft());
                } else {
                    sweep();
                }
            }
        }
    }
}
