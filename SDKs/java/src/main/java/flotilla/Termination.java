package flotilla;

import java.lang.invoke.MethodHandleProxies;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CountDownLatch;

/**
 * Catches SIGTERM and SIGINT. A shutdown hook would race with the hooks that close what steps use. This uses
 * reflection, because javac's warning about {@code sun.misc.Signal} cannot be suppressed.
 */
final class Termination {
    /** {@code main} is the caller's thread if it runs the program's main method, and otherwise null. */
    private record Waiter(CountDownLatch stop, CountDownLatch closed, Thread main) {}

    // A process has one handler for each signal, so all waiters share it. The class guards both fields.
    private static final Set<Waiter> WAITERS = new HashSet<>();
    private static final Map<Object, Object> EARLIER = new HashMap<>();

    private static final long EXIT_MILLISECONDS = 5_000;

    private Termination() {}

    /**
     * Waits for {@code stop}, which either signal also counts down. A signal or the last waiter restores the handlers.
     * The caller counts {@code closed} down once it has closed.
     */
    static void await(CountDownLatch stop, CountDownLatch closed) throws InterruptedException, ReflectiveOperationException {
        // A launcher such as Maven runs main on a thread with another name.
        boolean isMain = Thread.currentThread().getName().equals("main")
                || StackWalker.getInstance().walk(frames -> frames.anyMatch(frame -> frame.getMethodName().equals("main")));
        var waiter = new Waiter(stop, closed, isMain ? Thread.currentThread() : null);
        try {
            add(waiter);
            stop.await();
        } finally {
            remove(waiter);
        }
    }

    /** A server that stops in a shutdown hook would keep the JVM alive, because the signal has not started those hooks. */
    private static void exitAfter(List<Waiter> waiters) {
        Threads.platform("flotilla-exit").newThread(() -> {
            try {
                for (Waiter waiter : waiters) {
                    waiter.closed.await();
                    // Any other thread may belong to a pool, and never end.
                    if (waiter.main != null) waiter.main.join();
                }
                // Without such a server, the JVM ends by itself, with the exit code that main has earned.
                Thread.sleep(EXIT_MILLISECONDS);
                System.exit(143);
            } catch (InterruptedException e) {
                // The program manages this thread, and so its own exit.
            }
        }).start();
    }

    private static synchronized void add(Waiter waiter) throws ReflectiveOperationException {
        WAITERS.add(waiter);
        if (!EARLIER.isEmpty()) return;
        Class<?> signalType = Class.forName("sun.misc.Signal");
        var wake = MethodHandles.lookup().findStatic(Termination.class, "wakeAll", MethodType.methodType(void.class));
        Object handler = MethodHandleProxies.asInterfaceInstance(
                Class.forName("sun.misc.SignalHandler"), MethodHandles.dropArguments(wake, 0, signalType));
        for (String name : List.of("TERM", "INT")) {
            Object signal = signalType.getConstructor(String.class).newInstance(name);
            EARLIER.put(signal, install(signal, handler));
        }
    }

    private static synchronized void remove(Waiter waiter) throws ReflectiveOperationException {
        WAITERS.remove(waiter);
        if (WAITERS.isEmpty()) restore();
    }

    private static synchronized void wakeAll() throws ReflectiveOperationException {
        List<Waiter> woken = List.copyOf(WAITERS);
        woken.forEach(waiter -> waiter.stop.countDown());
        WAITERS.clear();
        restore();
        exitAfter(woken);
    }

    private static void restore() throws ReflectiveOperationException {
        for (var entry : EARLIER.entrySet()) install(entry.getKey(), entry.getValue());
        EARLIER.clear();
    }

    /** Returns the handler that it replaces. */
    private static Object install(Object signal, Object handler) throws ReflectiveOperationException {
        return signal.getClass().getMethod("handle", signal.getClass(), Class.forName("sun.misc.SignalHandler"))
                .invoke(null, signal, handler);
    }
}
