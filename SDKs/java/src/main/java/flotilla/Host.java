package flotilla;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;

/** The SDK's end of one handle: it routes each frame to an execution, a piece of work or a request. */
final class Host implements Link.Listener {
    /** How long the JVM may take from a signal to its shutdown hooks. A test raises it. */
    static Duration signalDelay = Duration.ofMillis(500);
    /** How long a server usually drains its requests after a signal. */
    private static final Duration DRAIN_MAX = Duration.ofSeconds(30);

    final Registry registry;
    final Values values;
    final Errors errors;
    final Interceptors interceptors;
    final Threads threads;
    final Link link;
    final Log log = new Log();
    final Map<Integer, Work> works = new ConcurrentHashMap<>();
    final Map<Long, Execution> executions = new ConcurrentHashMap<>();
    /** The path of the run of each attempt whose failure is held during a drain. */
    final Map<Work, String> held = new ConcurrentHashMap<>();
    /** The open long polls. */
    final Set<Request> waits = ConcurrentHashMap.newKeySet();
    /** The latest signal in flight, by its thread and its run. */
    final Map<List<Object>, CompletableFuture<Void>> signals = new ConcurrentHashMap<>();
    /** Whether workflows only replay histories, and so must not log. */
    final boolean isReplayer;
    /** The failure of each failed history that a replayer was given, by run ID. */
    final Map<String, Json> failedRuns = new ConcurrentHashMap<>();
    /** The options of the latest READY frame. */
    volatile Json facts = Json.NULL;

    private final Map<Integer, Consumer<Frame>> requests = new ConcurrentHashMap<>();
    private final AtomicInteger lastRequest = new AtomicInteger();
    private final CompletableFuture<Void> ready = new CompletableFuture<>();
    /** Completes with the reason for an unrequested end, or with null. */
    private final CompletableFuture<FlotillaException> ended = new CompletableFuture<>();
    private final CompletableFuture<Void> stopSent = new CompletableFuture<>();
    private final Duration closeTimeout;
    private final boolean closesOnExit;
    /** Null in a simulation, which no exit can harm. */
    private final Subprocesses subprocesses;
    private final Thread exitHook = new Thread(this::exit, "flotilla-exit");
    private volatile Frame lastRefusal;

    private Host(String role, ClientBuilder<?> builder) {
        values = new Values(builder.codec == null ? new JacksonCodec() : builder.codec);
        errors = new Errors(values, builder.definitions);
        registry = new Registry(builder.definitions);
        interceptors = new Interceptors(builder.interceptors);
        isReplayer = role.equals("replay") || builder instanceof DeployCheck.Builder;
        // Virtual time stands still while a turn is open, so a simulated run must never wait for a thread.
        int limit = role.equals("simulation") || isReplayer ? Integer.MAX_VALUE : builder.threadLimit();
        threads = new Threads(builder.usesVirtualThreads, limit);
        closeTimeout = builder.closeLimit();
        closesOnExit = builder.closesOnExit;
        subprocesses = role.equals("simulation") ? null : new Subprocesses();
        Json hello = builder.hello.with("protocol", 1).with("role", role).with("logLevel", Log.threshold())
                .with("verbatim", true).with("settings", builder.settings);
        // Waiting runs hold platform threads, which new runs may need.
        if (!threads.areVirtual && hello.get("evictAfter").isNull()) hello = hello.with("evictAfter", "1s");
        byte[] first = new Frame(Wire.HELLO).options(registry.describe(hello, values)).encode();
        link = new Link(this);
        link.enqueue(first);
    }

    /** Opens a handle, and waits until it serves requests. */
    static Host open(String role, ClientBuilder<?> builder) {
        var host = new Host(role, builder);
        host.changeHook(() -> Runtime.getRuntime().addShutdownHook(host.exitHook));
        host.link.start(!role.equals("node") && !role.equals("worker"));
        try {
            host.ready.get();
            return host;
        } catch (ExecutionException e) {
            var cause = (FlotillaException) e.getCause();
            throw new FlotillaException(cause.code(), cause.getMessage(), cause.getCause());
        } catch (InterruptedException e) {
            host.link.end(null);
            host.ended.join();
            Thread.currentThread().interrupt();
            throw new FlotillaException(ErrorCode.STOPPED, "the thread was interrupted while Flotilla was starting", e);
        }
    }

    private void exit() {
        if (closesOnExit) close(); else if (subprocesses != null) subprocesses.watchUntil(ended);
    }

    private void changeHook(Runnable change) {
        try {
            change.run();
        } catch (IllegalStateException e) {
            // The JVM is already exiting.
        }
    }

    /**
     * Holds back the failure of an attempt if an exit may have caused it. The library records no failure after STOP.
     *
     * @return whether the JVM may be exiting and STOP was sent
     */
    boolean awaitStopIfExiting(Work work, Throwable error) {
        boolean hasLostChild = false;
        // A signal to the process group, as at Ctrl-C, kills a subprocess before the JVM begins to exit.
        if (subprocesses != null && subprocesses.mayHaveJustDied()) {
            hasLostChild = subprocesses.hasJustEnded();
            if (awaitStop(work, signalDelay)) return true;
            hasLostChild |= subprocesses.hasJustEnded();
        }
        // A program that handles the signal itself drains its requests before it exits.
        if (!isExiting() && hasLostChild && ExitSymptoms.namesSignal(error) && awaitStop(work, DRAIN_MAX)) return true;
        if (!isExiting()) return false;
        // Hooks run concurrently, so another one may close a step's resources before this node is stopping. The
        // application's hook may close the node only after this run, so then other failures must not wait.
        boolean holds = closesOnExit || hasLostChild || ExitSymptoms.namesSignal(error) || ExitSymptoms.namesClosing(error);
        if (holds) holdUntilStop(work);
        return isClosing();
    }

    /**
     * A hook may be waiting for the run. Direct waits end at once. Others cannot be recognized, such as one for the
     * run's parent, so the node stops by itself in the end.
     */
    private void holdUntilStop(Work work) {
        Execution execution = executions.get(work.frame.execution);
        if (execution == null || work.isAborted || isClosing()) return;
        held.put(work, " /v1/workflows/" + Names.escape(execution.workflowId) + "/");
        waits.forEach(Request::endIfHeld);
        if (!awaitStop(work, closeTimeout) && !work.isAborted) {
            log.write(Level.WARNING, "closing, because a failed step has waited " + closeTimeout + " for close()", null);
            sendStop();
        }
        held.remove(work);
    }

    private static boolean isExiting() {
        try {
            // This thread is no hook, so the call changes nothing.
            Runtime.getRuntime().removeShutdownHook(Thread.currentThread());
            return false;
        } catch (IllegalStateException e) {
            return true;
        }
    }

    boolean isClosing() {
        return stopSent.isDone();
    }

    private boolean awaitStop(Work work, Duration limit) {
        // This stops the attempt's timeouts, which would record a failure too.
        work.report(new Frame(Wire.QUEUED));
        CompletableFuture.anyOf(stopSent, work.aborted)
                .completeOnTimeout(null, TimeUnit.NANOSECONDS.convert(limit), TimeUnit.NANOSECONDS).join();
        return stopSent.isDone();
    }

    /** Sends a request or a call of a piece of work. The handler runs once, and must not run the user's code. */
    void ask(Frame frame, Consumer<Frame> handler) {
        int number;
        do {
            number = lastRequest.incrementAndGet();
        } while (number == 0 || requests.containsKey(number));
        byte[] bytes = frame.call(number).encode();
        requests.put(number, handler);
        link.enqueue(bytes);
        link.flush();
        if (lastRefusal != null) answer(number, lastRefusal);
    }

    void withdraw(int number) {
        if (requests.containsKey(number)) link.send(new Frame(Wire.WITHDRAW).call(number));
    }

    private void answer(int number, Frame frame) {
        Consumer<Frame> handler = requests.remove(number);
        if (handler != null) handler.accept(frame);
    }

    /** Runs code that may call the user's callbacks. */
    void callBack(Runnable task) {
        callBack(Host.class.getClassLoader(), task);
    }

    void callBack(ClassLoader loader, Runnable task) {
        try {
            threads.execute(() -> {
                Thread.currentThread().setContextClassLoader(loader);
                task.run();
            });
        } catch (OutOfMemoryError e) {
            ForkJoinPool.commonPool().execute(task);
        }
    }

    @Override
    public void receive(Frame frame) {
        switch (frame.kind) {
            case Wire.READY -> {
                facts = Json.wrap(frame.options);
                ready.complete(null);
            }
            case Wire.LOG -> log.write(frame);
            case Wire.CLOSED -> link.end(frame.payload.length == 0 ? null : Errors.plain(Json.wrap(frame.payload)));
            case Wire.RESPONSE, Wire.REFUSAL -> answer(frame.call, frame);
            case Wire.ATTEMPT, Wire.QUERY, Wire.INVOKE, Wire.INSTANCE -> begin(new Work(this, frame));
            case Wire.ABORT -> {
                Work work = works.get(frame.call);
                if (work != null) work.abort(frame.has(Wire.FLAG_TIMED_OUT));
            }
            default -> {
                if (frame.kind == Wire.BEGIN) executions.put(frame.execution, new Execution(this, frame));
                Execution execution =
                        frame.kind == Wire.OVER ? executions.remove(frame.execution) : executions.get(frame.execution);
                if (execution != null) execution.receive(frame);
            }
        }
    }

    private void begin(Work work) {
        Frame frame = work.frame;
        works.put(frame.call, work);
        if (frame.kind == Wire.INVOKE || frame.kind == Wire.INSTANCE) {
            work.start(Threads::startAlone, () -> work.run(() -> registry.perform(work)));
            return;
        }
        Execution execution = executions.get(frame.execution);
        if (execution == null) {
            work.refuse();
        } else if (frame.kind == Wire.QUERY) {
            execution.query(work);
        } else {
            Step step = execution.steps.get(frame.scope);
            if (step == null) work.refuse(); else step.attempt(execution, work);
        }
    }

    @Override
    public void tick() {
        threads.tick();
        for (Execution execution : executions.values()) execution.watch();
    }

    @Override
    public void closed(Throwable failure) {
        FlotillaException reason = failure == null || failure instanceof FlotillaException
                ? (FlotillaException) failure
                : new FlotillaException(ErrorCode.STOPPED, "Flotilla has stopped after " + failure, failure);
        String message = reason == null ? "this node or client is closed" : reason.getMessage();
        if (reason != null && ready.isDone()) log.write(Level.ERROR, "Flotilla has stopped", reason);
        lastRefusal = new Frame(Wire.REFUSAL).payload(Json.object("code", "stopped", "message", message).bytes());
        for (int number : requests.keySet()) answer(number, lastRefusal);
        for (Work work : works.values()) work.abort(false);
        for (Execution execution : executions.values()) execution.receive(new Frame(Wire.OVER));
        executions.clear();
        threads.close();
        changeHook(() -> Runtime.getRuntime().removeShutdownHook(exitHook));
        ready.completeExceptionally(reason == null ? new FlotillaException(ErrorCode.STOPPED, message) : reason);
        ended.complete(reason);
    }

    CompletableFuture<Void> whenClosed() {
        var future = new CompletableFuture<Void>();
        Runnable complete = () -> {
            FlotillaException reason = ended.join();
            if (reason == null) future.complete(null); else future.completeExceptionally(reason);
        };
        Runnable task = () -> Link.despiteFullHeap(complete);
        Runnable schedule = () -> callBack(task);
        ended.thenRun(() -> Link.despiteFullHeap(schedule));
        return future;
    }

    private void sendStop() {
        link.send(new Frame(Wire.STOP));
        stopSent.complete(null);
    }

    void close() {
        // An earlier interrupt is often the request to close. Only a later one cuts the grace period short.
        boolean wasInterrupted = Thread.interrupted();
        sendStop();
        try {
            ended.get(TimeUnit.NANOSECONDS.convert(closeTimeout), TimeUnit.NANOSECONDS);
        } catch (InterruptedException e) {
            wasInterrupted = true;
        } catch (ExecutionException | TimeoutException e) {
            log.write(Level.WARNING, "steps or services still run after " + closeTimeout + "; closing anyway", null);
        }
        link.end(null);
        ended.join();
        log.close(200);
        if (wasInterrupted) Thread.currentThread().interrupt();
    }
}
