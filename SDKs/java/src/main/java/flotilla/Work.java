package flotilla;

import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.ReentrantLock;

/** An attempt, a query, an object's method or a service's instance. It is answered once, or twice if it is abandoned. */
final class Work {
    final Host host;
    final Frame frame;
    /** The flags of the frame with the result. Only the thread that runs the code uses them. */
    int resultFlags;
    volatile boolean isAborted;
    /** Only the code can tell whether its transaction has committed, so a timeout does not abandon it. */
    volatile boolean isSettling;
    /** The verdict of its retry predicate then stands during an exit too. */
    boolean isAtMostOnce;
    final CompletableFuture<Void> aborted = new CompletableFuture<>();

    private final AtomicBoolean isAnswered = new AtomicBoolean();
    /** Keeps an interrupt from reaching the thread's next task. */
    private final ReentrantLock lock = new ReentrantLock();
    private volatile Thread thread;

    Work(Host host, Frame frame) {
        this.host = host;
        this.frame = frame;
    }

    boolean runsOn(Thread other) {
        return thread == other;
    }

    /** Runs a task on another thread, or fails the work if there is none. Returns whether it started. */
    boolean start(Executor threads, Runnable task) {
        host.link.expect();
        try {
            threads.execute(() -> {
                try {
                    host.link.arrive();
                    task.run();
                } catch (OutOfMemoryError e) {
                    // The answer may be lost, and its run would wait forever.
                    host.link.end(e);
                }
            });
            return true;
        } catch (OutOfMemoryError e) {
            host.link.arrive();
            // A SQL step that may have committed must not fail, so its run goes to another process.
            if (isSettling) host.link.end(e);
            else answer(failure(Json.object("code", "overloaded", "message", "cannot start a thread: " + e.getMessage())));
            return false;
        }
    }

    void run(Callable<byte[]> code) {
        run(code, null, frame.name);
    }

    /** Runs the user's code on this thread, and sends its outcome. The policy may be null. */
    void run(Callable<byte[]> code, Retry retry, Object description) {
        Frame outcome;
        try {
            attach(Thread.currentThread());
            if (isAborted) {
                // Only its result can show that an earlier attempt has had an effect to compensate.
                if (!frame.has(Wire.FLAG_MAY_BE_DUPLICATE)) throw new CancellationException();
                Thread.currentThread().interrupt();
            }
            outcome = new Frame(Wire.DONE).payload(code.call()).flags(resultFlags);
        } catch (Throwable thrown) {
            boolean wasInterrupted = Thread.currentThread().isInterrupted();
            attach(null);
            outcome = failure(Errors.unwrap(thrown), wasInterrupted, retry, description);
            // A retry predicate cannot know the exceptions that an exit causes, and the library records permanent ones.
            if (frame.kind == Wire.ATTEMPT && !isAtMostOnce && host.awaitStopIfExiting(this, thrown)) outcome.flags = 0;
        }
        attach(null);
        answer(outcome);
    }

    private Frame failure(Throwable error, boolean wasInterrupted, Retry retry, Object what) {
        if (isAborted && (wasInterrupted || Errors.isInterruption(error))) return failure(Errors.BRANCH_CANCELLED);
        Log.failure(what + " failed", error);
        boolean isPermanent = true;
        try {
            isPermanent = error instanceof Values.Unencodable
                    || retry != null && (isAtMostOnce || !host.isClosing()) && !retry.isRetryable.test(error);
        } catch (Throwable e) {
            Log.failure("the retry predicate of " + what + " failed, so the step is not retried", e);
        }
        Json described = host.errors.ofWork(error);
        Frame failure = failure(frame.kind == Wire.ATTEMPT ? described.with("stack", Errors.stack(error)) : described);
        if (isPermanent) return failure.flags(Wire.FLAG_PERMANENT);
        try {
            Duration delay = retry == null || retry.chosenDelay == null ? null : retry.chosenDelay.apply(error);
            if (delay != null) failure.options("retryAfter", delay);
        } catch (Throwable e) {
            Log.failure("the retryAfter function of " + what + " failed, so the usual backoff applies", e);
        }
        return failure;
    }

    private static Frame failure(Json error) {
        return new Frame(Wire.FAILED).payload(error.bytes());
    }

    private void attach(Thread runner) {
        lock.lock();
        thread = runner;
        Thread.interrupted();
        lock.unlock();
    }

    /** Answers work whose execution has ended. */
    void refuse() {
        answer(failure(Json.object("code", "unavailable", "message", "the run has stopped on this node")));
    }

    void abort(boolean abandons) {
        isAborted = true;
        aborted.complete(null);
        // An interrupt closes the thread's channel, which may block.
        host.callBack(() -> {
            lock.lock();
            try {
                if (thread != null) thread.interrupt();
            } finally {
                lock.unlock();
            }
        });
        if (abandons && !isSettling) answer(failure(Errors.BRANCH_CANCELLED).flags(Wire.FLAG_ABANDONED));
    }

    private void answer(Frame outcome) {
        if (isAnswered.getAndSet(true) && outcome.has(Wire.FLAG_ABANDONED)) return;
        host.works.remove(frame.call);
        host.link.enqueue(outcome.call(frame.call).encode());
        host.link.flushSoon();
    }

    /** Makes a call on behalf of this work, and waits for its answer. */
    byte[] call(Frame call) {
        Fiber.checkStack();
        var answer = new CompletableFuture<Frame>();
        host.ask(call.scope(frame.call), answer::complete);
        Frame reply = answer.join();
        if (reply.kind == Wire.REFUSAL) throw host.errors.restore(Json.wrap(reply.payload));
        return reply.payload;
    }

    /** Sends a frame that has no answer. */
    void report(Frame report) {
        host.link.send(report.scope(frame.call));
    }
}
