package flotilla;

import java.lang.System.Logger.Level;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * One pass of a workflow function, and its baton.
 *
 * <p>Only the baton's holder touches the plain fields or runs workflow code. It passes the baton on in
 * {@link #advance}: to the ready branches first in, first out, then to the next turn or query.
 */
final class Execution {
    /** The events of a turn with their TURN frame last, or a query. */
    private record Message(List<Frame> turn, Work query) {}

    private static final int BLOCKED_SECONDS = 10;

    final Host host;
    final String workflowId;
    final Json facts;
    final Map<String, String> headers;
    final Workflow<?, ?> workflow;
    /** The context class loader of its threads is that of the workflow function. */
    final ClassLoader loader;
    final Map<Integer, Step> steps = new ConcurrentHashMap<>();
    final StepThreads stepThreads = new StepThreads();
    volatile boolean isOver;
    volatile boolean isRunCancelled;
    volatile boolean isReplaying;
    volatile boolean isHistoryLong;
    /** The branch that is running workflow code. */
    volatile Fiber running;

    final Map<Integer, Scope> scopes = new HashMap<>();
    final Map<String, Function<byte[], byte[]>> queries = new HashMap<>();
    /** Each open condition returns the frame that ends it, or null. */
    final Map<Integer, Supplier<Frame>> conditions = new LinkedHashMap<>();
    /** The reply that each exception came from. */
    final Map<Throwable, Frame> origins = new IdentityHashMap<>(2);
    /** The exceptions that were decoded from records, and so were not thrown by workflow code. */
    final Set<Throwable> restored = Collections.newSetFromMap(new IdentityHashMap<>(2));
    /** The exceptions of the branches that are neither joined nor logged yet. */
    final Map<Branch<?>, Throwable> unjoined = new LinkedHashMap<>();
    /** Null until the function registers one. */
    Handlers handlers;
    int endedBranches;
    boolean isContinuing;
    /** How many messages and results of each name were decoded. */
    final Map<String, Integer> decoded = new HashMap<>();
    /** Whether a branch has received the run's cancellation. */
    boolean hasHeard;

    private final long number;
    private final Queue<Message> mailbox = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean isHeld = new AtomicBoolean();
    private final Map<Integer, Consumer<Frame>> calls = new HashMap<>();
    private final ArrayDeque<Fiber> ready = new ArrayDeque<>();
    /** The branches that have a thread. */
    private final Set<Fiber> fibers = new LinkedHashSet<>();
    /** The caller of a patch, which runs first in the next turn. No branch runs until then. */
    private Fiber atPatch;
    /** The thread that is running a predicate, a validator or a query's handler, and the headers that it sees. */
    private Thread reader;
    private Map<String, String> readerHeaders;
    private int lastCall;
    private boolean isInTurn;
    private boolean hasRunCode;
    private boolean isUnwinding;
    private volatile int handOvers;
    /** The listener has ended the turn, so its holder may send nothing more. The monitor guards it. */
    private boolean isStuck;

    // Only the link's listener uses these.
    private List<Frame> events = new ArrayList<>(2);
    private int watchedHandOvers;
    private int blockedSeconds;
    private LockWatch lockWatch;

    Execution(Host host, Frame begin) {
        this.host = host;
        number = begin.execution;
        facts = Json.wrap(begin.options);
        headers = Headers.of(facts);
        workflowId = facts.get("workflowId").asText();
        workflow = host.registry.workflow(begin.name, facts.get("version").asLong());
        loader = workflow.function.getClass().getClassLoader();
    }

    // The link's side.

    void receive(Frame frame) {
        switch (frame.kind) {
            case Wire.CANCELLING -> isRunCancelled = true;
            case Wire.OVER -> {
                isOver = true;
                stepThreads.close();
                if (isHeld.compareAndSet(false, true) || host.threads.withdraw(this)) advance();
            }
            case Wire.TURN -> {
                events.add(frame);
                var message = new Message(events, null);
                events = new ArrayList<>(2);
                post(message);
            }
            default -> events.add(frame);
        }
    }

    void query(Work work) {
        post(new Message(null, work));
    }

    private void post(Message message) {
        mailbox.add(message);
        if (isHeld.compareAndSet(false, true)) advance();
    }

    /** Called once a second. Reports workflow code that blocks, with the place where it does. */
    void watch() {
        stepThreads.sweep();
        Fiber fiber = running;
        blockedSeconds = fiber != null && handOvers == watchedHandOvers ? blockedSeconds + 1 : 0;
        watchedHandOvers = handOvers;
        if (blockedSeconds > 0 && fiber != null) pauseIfStuck(fiber); else lockWatch = null;
        if (blockedSeconds != BLOCKED_SECONDS) return;
        var place = new Throwable("the workflow function is here");
        place.setStackTrace(fiber.thread.getStackTrace());
        host.log.write(Level.WARNING, "workflow '" + workflowId + "' has made no call for " + BLOCKED_SECONDS
                + " seconds; move blocking code into a step", place);
    }

    /** The lock's owner is unknown. So only a run with handlers pauses, and not while one of its steps may hold the lock. */
    private void pauseIfStuck(Fiber fiber) {
        if (handlers == null || fibers.size() < 2) return;
        if (host.works.values().stream().anyMatch(work -> work.frame.kind == Wire.ATTEMPT && work.frame.execution == number)) {
            return;
        }
        LockWatch watch = lockWatch = lockWatch == null ? new LockWatch() : lockWatch;
        String place = watch.look(fiber.thread);
        if (place == null) return;
        synchronized (this) {
            if (running != fiber || handOvers != watchedHandOvers) return;
            send(new Frame(Wire.MISMATCH).text("workflow code is stuck on a lock, which a waiting handler or branch cannot"
                    + " release; use WorkflowContext.await instead of the lock at " + place));
            send(new Frame(Wire.IDLE));
            isStuck = true;
        }
        host.link.flushSoon();
    }

    // The holder's side.

    /** Passes the baton on, or puts it down. The caller must not touch the plain fields afterwards. */
    void advance() {
        running = null;
        handOvers++;
        while (true) {
            if (isOver && (isUnwinding || isInTurn || !hasQueryNext())) {
                unwindNext();
                return;
            }
            Fiber next = atPatch == null ? ready.poll() : null;
            if (next != null) {
                resume(next);
                return;
            }
            if (isInTurn) {
                endTurn();
                continue;
            }
            Message message = mailbox.poll();
            if (message == null) {
                isHeld.set(false);
                if (!isOver && mailbox.isEmpty() || !isHeld.compareAndSet(false, true)) return;
            } else if (message.query == null) {
                isInTurn = true;
                if (atPatch != null) {
                    ready.addFirst(atPatch);
                    atPatch = null;
                }
                message.turn.forEach(this::apply);
            } else if (message.query.start(Threads::startAlone, () -> answer(message.query))) {
                return;
            }
        }
    }

    private boolean hasQueryNext() {
        Message next = mailbox.peek();
        return next != null && next.query != null;
    }

    private void answer(Work query) {
        Thread.currentThread().setContextClassLoader(loader);
        Frame frame = query.frame;
        query.run(() -> frame.has(Wire.FLAG_VALIDATE)
                ? handlers.validate(frame) : read(headers, () -> queries.get(frame.name).apply(frame.payload)));
        advance();
    }

    /** Runs code that may read the function's variables and these headers, and may make no call. */
    <T> T read(Map<String, String> visible, Supplier<T> code) {
        reader = Thread.currentThread();
        readerHeaders = visible;
        try {
            return code.get();
        } finally {
            reader = null;
        }
    }

    Map<String, String> headersOfCaller() {
        if (reader == Thread.currentThread()) return readerHeaders;
        Fiber fiber = running;
        // A finally block may read them during an eviction.
        return (fiber != null && fiber.thread == Thread.currentThread() ? fiber : fiber()).headers;
    }

    private void resume(Fiber fiber) {
        fiber.isReady = false;
        hasRunCode = true;
        if (fiber.thread != null) {
            fiber.grant();
        } else if (fibers.size() >= Threads.PER_EXECUTION_MAX && !host.threads.areVirtual) {
            failToStart("it needs more than " + Threads.PER_EXECUTION_MAX + " threads");
        } else {
            host.threads.start(this, fibers.isEmpty(), fiber);
        }
    }

    /** Pauses the run, which loses nothing, because a branch cannot get a thread. */
    void failToStart(String reason) {
        hasRunCode = false;
        ready.clear();
        send(new Frame(Wire.MISMATCH).text(reason + "; limit the concurrency of its branches, or use JDK 21 or later"));
        advance();
    }

    private void endTurn() {
        // Only branches change what conditions read. This also keeps predicates off the exchange thread.
        if (hasRunCode && !conditions.isEmpty() && atPatch == null) {
            conditions.values().removeIf(condition -> {
                Frame end = condition.get();
                if (end != null) send(end);
                return end != null;
            });
        }
        hasRunCode = false;
        isInTurn = false;
        var idle = new Frame(Wire.IDLE);
        if (atPatch != null && !(ready.isEmpty() && conditions.isEmpty())) idle.options("held", true);
        send(idle);
        host.link.flushSoon();
    }

    private void apply(Frame event) {
        switch (event.kind) {
            case Wire.TURN -> {
                isReplaying = host.isReplayer || event.has(Wire.FLAG_REPLAYING);
                if (event.has(Wire.FLAG_LONG_HISTORY) && !isHistoryLong) {
                    isHistoryLong = true;
                    // A predicate may read it, and predicates run only in a turn in which a branch does.
                    if (!conditions.isEmpty()) new Fiber(this, null, false, fiber -> { }).wake();
                }
            }
            case Wire.BEGIN -> {
                scopes.put(0, new Scope(0));
                new Fiber(this, null, false, fiber -> fiber.runWorkflow(workflow, event.payload)).wake();
            }
            case Wire.ENTER -> {
                scopes.put(event.call, new Scope(event.call));
                calls.get(event.scope).accept(event);
            }
            case Wire.ABANDON -> {
                Scope scope = scopes.get(event.call);
                if (scope != null) scope.abandon();
            }
            case Wire.CHECK -> calls.get(event.call).accept(event);
            case Wire.VALUE, Wire.FAILURE, Wire.RETHROW -> {
                conditions.remove(event.call);
                calls.remove(event.call).accept(event);
            }
            default -> { }
        }
    }

    /** Unwinds one branch at a time, the newest first, so that their finally blocks do not race. */
    private void unwindNext() {
        if (!isUnwinding) {
            isUnwinding = true;
            ready.clear();
            fibers.forEach(ready::addFirst);
            for (Message message; (message = mailbox.poll()) != null; ) {
                if (message.query != null) message.query.refuse();
            }
        }
        Fiber next = ready.poll();
        if (next != null) next.grant(); else host.threads.forget(this);
    }

    /** Sends a call, and returns its number. The receiver gets its events, and must not run the user's code. */
    int call(Frame frame, Consumer<Frame> receiver) {
        send(frame.call(reserve(1)));
        calls.put(frame.call, receiver);
        return frame.call;
    }

    /** Reserves call numbers, and returns the first. */
    int reserve(int count) {
        lastCall += count;
        return lastCall - count + 1;
    }

    void send(Frame frame) {
        frame.execution = number;
        if (isOver) return;
        if (handlers == null) {
            host.link.enqueue(frame.encode());
            return;
        }
        synchronized (this) {
            if (!isStuck) host.link.enqueue(frame.encode());
        }
    }

    /**
     * Ends the turn when the branch waits, so that adding or removing a patch keeps the order of the branches. A patch
     * that is not answered at once lets the others run, as in version 0.2.0.
     */
    void holdAtPatch(Fiber fiber, String change) {
        if (!facts.get("patches").members().getOrDefault(change, facts.get("isUpgraded")).isTrue()) return;
        fiber.isReady = true;
        atPatch = fiber;
    }

    void schedule(Fiber fiber) {
        ready.add(fiber);
    }

    void add(Fiber fiber) {
        fibers.add(fiber);
    }

    void remove(Fiber fiber) {
        fibers.remove(fiber);
    }

    /** Only while the baton waits for a thread. */
    boolean hasThreads() {
        return !fibers.isEmpty();
    }

    /** Returns the caller's branch, or explains why the caller may not use the workflow's context. */
    Fiber fiber() {
        Fiber fiber = running;
        if (fiber == null || fiber.thread != Thread.currentThread() || reader != null) {
            if (isOver) throw new FlotillaException(ErrorCode.CONTEXT_ENDED, "this workflow context has ended");
            throw new FlotillaException(ErrorCode.WRONG_STATE, "only the workflow function and its branches may use the"
                    + " workflow context, because a replay must repeat their calls in order. Use fork or map instead of"
                    + " threads, executors and parallel streams. In a step, use its StepContext. Conditions,"
                    + " validators and query handlers may only read variables");
        }
        fiber.checkLive();
        Fiber.checkStack();
        return fiber;
    }
}
