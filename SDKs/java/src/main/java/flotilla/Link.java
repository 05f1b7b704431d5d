package flotilla;

import java.nio.ByteBuffer;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;

/**
 * A handle of the library, and the thread that waits for its frames.
 *
 * <p>A thread that sends usually exchanges by itself, which saves a hand-off. So the listener runs on any thread, one
 * at a time. It must neither block nor run the user's code.
 */
final class Link {
    interface Listener {
        void receive(Frame frame);

        /** Called about once a second. */
        void tick();

        /** The last call, after the handle has been released. The failure is null after an orderly end. */
        void closed(Throwable failure);
    }

    private static final int BUFFER = 1 << 17;
    /** The engine runs on the exchanging thread's stack, where an overflow would end the process. */
    private static final long STACK_NEEDED = 768 << 10;

    private final Listener listener;
    private final Consumer<Frame> receiver;
    private final long handle;
    private final int event;
    /** The number of threads that are signalling the event. Negative once the event is closed. */
    private final AtomicInteger signalling = new AtomicInteger();
    private final AtomicInteger waking = new AtomicInteger();
    private final Queue<byte[]> outbox = new ConcurrentLinkedQueue<>();
    private final ReentrantLock lock = new ReentrantLock();
    private final ByteBuffer in = ByteBuffer.allocateDirect(BUFFER);
    private final ByteBuffer out = ByteBuffer.allocateDirect(BUFFER);
    private final Frame.Reader reader = new Frame.Reader();
    /** Allocated in advance, because the heap may be full when they are needed. */
    private final Runnable release = this::release;
    private final Runnable report = this::report;
    private volatile boolean hasEnded;
    private volatile Throwable failure;

    Link(Listener listener) {
        NativeLoader.load();
        this.listener = listener;
        receiver = listener::receive;
        handle = Native.open();
        event = handle < 0 ? -1 : Native.openEvent();
        if (event < 0) {
            Native.close(handle);
            throw new FlotillaException(ErrorCode.UNAVAILABLE, "cannot open a handle; are file descriptors left?");
        }
    }

    void start(boolean isDaemon) {
        var thread = new Thread(null, this::pump, "flotilla-exchange", 8 << 20);
        thread.setDaemon(isDaemon);
        thread.start();
    }

    /** Queues a frame for the next {@link #flush}. */
    void enqueue(byte[] frame) {
        if (!hasEnded) outbox.add(frame);
    }

    void send(Frame frame) {
        enqueue(frame.encode());
        flush();
    }

    /** Never blocks. If another thread is exchanging, that one sees the outbox when it has finished. */
    void flush() {
        if (lock.isHeldByCurrentThread()) return;
        if (Native.stackLeft() >= STACK_NEEDED) {
            if (!lock.tryLock()) return;
            exchangeAndUnlock();
        }
        if (hasEnded || !outbox.isEmpty()) wake();
    }

    /** Notes that a thread is being woken. It must call {@link #arrive} before it runs the user's code. */
    void expect() {
        waking.incrementAndGet();
    }

    void arrive() {
        if (waking.decrementAndGet() == 0 && !outbox.isEmpty()) flush();
    }

    /** Leaves the exchange to the last of the threads that are waking, so that their frames make one batch. */
    void flushSoon() {
        if (waking.get() == 0) flush();
    }

    /** Releases the handle without a grace period. */
    void end(Throwable reason) {
        if (!hasEnded) failure = reason;
        hasEnded = true;
        wake();
    }

    private void wake() {
        if (signalling.incrementAndGet() > 0) Native.signalEvent(event);
        signalling.decrementAndGet();
    }

    private void pump() {
        int descriptor = Native.descriptor(handle);
        long lastTick = System.nanoTime();
        try {
            while (!hasEnded) {
                if (outbox.isEmpty() || waking.get() > 0) Native.await(descriptor, event, 1_000);
                lock.lock();
                exchangeAndUnlock();
                if (System.nanoTime() - lastTick >= 1_000_000_000L) {
                    lastTick = System.nanoTime();
                    listener.tick();
                }
            }
        } catch (Throwable e) {
            end(e);
        }
        // The lock is never released, so nobody exchanges from here on. Waiting in its queue would allocate.
        while (!lock.tryLock()) Thread.yield();
        despiteFullHeap(release);
        despiteFullHeap(report);
    }

    /** Repeats a task until the program has freed memory, because callers would otherwise wait forever. */
    static void despiteFullHeap(Runnable task) {
        while (true) {
            try {
                task.run();
                return;
            } catch (OutOfMemoryError e) {
                Thread.yield();
            }
        }
    }

    private void release() {
        if (signalling.get() >= 0) {
            Native.close(handle);
            while (!signalling.compareAndSet(0, Integer.MIN_VALUE)) Thread.yield();
        }
        Native.closeEvent(event);
    }

    private void report() {
        outbox.clear();
        listener.closed(failure);
    }

    private void exchangeAndUnlock() {
        try {
            for (byte[] frame; (frame = outbox.poll()) != null; ) {
                int offset = 0;
                while (frame.length - offset > in.remaining()) {
                    int count = in.remaining();
                    in.put(frame, offset, count);
                    offset += count;
                    exchange();
                }
                in.put(frame, offset, frame.length - offset);
                // After a full buffer the rest waits for the next round, so that no sender is kept here for long.
                if (offset > 0) break;
            }
            exchange();
        } catch (Throwable e) {
            end(e);
        } finally {
            lock.unlock();
        }
    }

    private void exchange() {
        int size = in.position();
        in.clear();
        if (hasEnded) return;
        long count = Native.exchange(handle, in, size, out, BUFFER);
        if (count < 0) throw new FlotillaException(ErrorCode.STOPPED, "the library returned the status " + count);
        if (count > 0) reader.read(out.clear().limit((int) count), receiver);
    }
}
