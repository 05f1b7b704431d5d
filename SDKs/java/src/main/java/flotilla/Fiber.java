package flotilla;

import java.util.ArrayDeque;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** A thread of a workflow function. It runs only while it has its execution's baton. */
final class Fiber implements Runnable {
    /** Enough for the SDK's own code and the JVM's guard pages. */
    private static final long STACK_NEEDED = 192 << 10;
    private static final int FRAMES_MAX = 50_000;
    private static final int UNWINDS_MAX = 1_000;
    /** Missing from histories in which COMPENSATION_FAILED had the library's copy of its cause. */
    private static final String SAGA_CAUSE_PATCH = "flotilla.saga-cause";
    private static final ThreadLocal<Fiber> CURRENT = new ThreadLocal<>();

    final Execution execution;
    Thread thread;
    Scope scope;
    Map<String, String> headers;
    /** Whether this branch has received the run's cancellation. */
    boolean hasHeard;
    boolean isReady;
    boolean isJoining;
    /** Whether a branch within it has continued as new, and this one has yet to unwind. */
    boolean owesContinuation;

    private final Consumer<Fiber> code;
    private final ArrayDeque<Frame> inbox = new ArrayDeque<>(2);
    private final Consumer<Frame> receiver = this::deliver;
    private volatile boolean isGranted;
    private int unwinds;

    Fiber(Execution execution, Scope outer, boolean hasHeard, Consumer<Fiber> code) {
        this.execution = execution;
        scope = outer;
        headers = outer == null ? execution.headers : outer.fiber.headers;
        this.hasHeard = hasHeard;
        this.code = code;
    }

    /** Throws early, because an overflow inside the SDK could lose the baton or half a frame. */
    static void checkStack() {
        if (Native.stackLeft() < STACK_NEEDED) throw new StackOverflowError("too little stack is left for Flotilla");
        // A virtual thread moves its frames to the heap when it waits, so a recursion through calls would fill the
        // heap. Counting frames is slow, so only a sample of the calls does it.
        if (Threads.hasVirtual() && ThreadLocalRandom.current().nextInt(256) == 0
                && StackWalker.getInstance().walk(frames -> frames.skip(FRAMES_MAX).findAny().isPresent())) {
            throw new StackOverflowError("the stack has more than " + FRAMES_MAX + " frames");
        }
    }

    static boolean isInWorkflowCode() {
        Fiber fiber = CURRENT.get();
        return fiber != null && fiber.execution.running == fiber;
    }

    @Override
    public void run() {
        try {
            runAndLeave();
        } catch (OutOfMemoryError e) {
            // The baton may be lost.
            execution.host.link.end(e);
        }
    }

    private void runAndLeave() {
        thread = Thread.currentThread();
        thread.setContextClassLoader(execution.loader);
        CURRENT.set(this);
        execution.add(this);
        execution.running = this;
        try {
            if (!execution.isOver) code.accept(this);
        } catch (Throwable e) {
            if (!execution.isOver) {
                // The outcome could not be sent, probably for lack of memory.
                execution.send(new Frame(Wire.MISMATCH).text("the SDK failed with " + e.getClass().getName()));
                Log.failure("workflow '" + execution.workflowId + "' is paused", e);
            }
        } finally {
            CURRENT.remove();
            leave();
        }
    }

    private void leave() {
        execution.remove(this);
        execution.advance();
        execution.host.threads.release();
    }

    // The baton.

    void wake() {
        if (isReady) return;
        isReady = true;
        execution.schedule(this);
    }

    void grant() {
        execution.host.link.expect();
        isGranted = true;
        if (thread != Thread.currentThread()) LockSupport.unpark(thread);
    }

    /** Passes the baton on, and returns when this branch has it again. */
    void suspend() {
        try {
            execution.advance();
        } catch (OutOfMemoryError e) {
            // The turn's frames may be lost, and the run is not to blame.
            execution.host.link.end(e);
            throw e;
        }
        boolean wasInterrupted = false;
        while (!isGranted) {
            wasInterrupted |= Thread.interrupted();
            LockSupport.park(this);
        }
        isGranted = false;
        execution.host.link.arrive();
        execution.running = this;
        if (wasInterrupted) thread.interrupt();
        checkLive();
    }

    void checkLive() {
        if (!execution.isOver) return;
        if (++unwinds <= UNWINDS_MAX) throw new ExecutionOver();
        Log.failure("workflow '" + execution.workflowId + "' catches Error or Throwable in a loop, so its thread cannot"
                + " end; catch Exception instead", new Throwable("the workflow function is here"));
        leave();
        // Losing the thread costs less than a loop that spins forever.
        while (true) {
            Thread.interrupted();
            LockSupport.park(this);
        }
    }

    /** A scope that was entered beside the continuing branch ends first, because it may be shielded. */
    void checkContinuation() {
        if (!owesContinuation || !scope.isContinuing) return;
        owesContinuation = false;
        throw new Continuation();
    }

    // Calls.

    void deliver(Frame event) {
        inbox.add(event);
        wake();
    }

    /** Sends a call in this branch's scope, without waiting. */
    int send(Frame call, Consumer<Frame> events) {
        // The branches around a continuing one cancel it as they unwind. Scope 0 keeps its cleanup out of their reach.
        call.scope(scope.isContinuing ? 0 : scope.number);
        return execution.call(call.flags(hasHeard ? Wire.FLAG_HEARD : 0), events);
    }

    int send(Frame call) {
        scope.awaitedCall = send(call, receiver);
        return scope.awaitedCall;
    }

    /** Waits for the next event of this branch's call. */
    Frame next() {
        while (inbox.isEmpty()) suspend();
        Frame event = inbox.poll();
        hasHeard |= event.has(Wire.FLAG_HEARD);
        execution.hasHeard |= hasHeard;
        if (event.kind != Wire.ENTER && event.kind != Wire.CHECK) {
            scope.awaitedCall = 0;
            checkContinuation();
        }
        return event;
    }

    /** Makes a call, and returns its VALUE frame. */
    Frame call(Frame call) {
        if (call.kind == Wire.CANCEL_CHILD || call.kind == Wire.AWAIT_HANDLERS) return finishInCleanup(call);
        send(call);
        return value(next());
    }

    /** Makes a call that is safe to repeat. In cleanup, it leaves a cancellation to the next call, as a step does. */
    private Frame finishInCleanup(Frame call) {
        if (execution.handlers != null && execution.handlers.haveCancelled(this) && Cleanup.isRunning()) {
            return callScope(new Frame(Wire.SHIELD), () -> finishInCleanup(call));
        }
        boolean hadHeard = hasHeard;
        send(call);
        Frame reply = next();
        if (!hadHeard && hasHeard && reply.kind != Wire.VALUE && Cleanup.isRunning()) {
            send(call);
            reply = next();
            hasHeard = false;
        }
        return value(reply);
    }

    boolean patched(String change) {
        send(new Frame(Wire.PATCHED, change));
        execution.holdAtPatch(this, change);
        return Json.wrap(value(next()).payload).isTrue();
    }

    Frame value(Frame reply) {
        if (reply.kind != Wire.VALUE) throw Errors.rethrow(error(reply, null));
        return reply;
    }

    /** Returns the error of a reply, and remembers where it came from. */
    Throwable error(Frame reply, Outcome<?> thrown) {
        Throwable error = reply.kind == Wire.RETHROW && thrown != null && thrown.error() != null
                ? thrown.error()
                : restore(withSagaCause(Json.wrap(reply.payload), thrown));
        if (!(error instanceof Errors.BranchCancelled)) execution.origins.put(error, reply);
        return error;
    }

    /** Gives COMPENSATION_FAILED its cause as the saga's code has thrown it. */
    private Json withSagaCause(Json error, Outcome<?> thrown) {
        if (thrown == null || !ErrorCode.COMPENSATION_FAILED.wireName().equals(error.get("code").asText())) return error;
        Json cause = execution.host.errors.changedCause(thrown.error(), error);
        if (cause == null || !patched(SAGA_CAUSE_PATCH)) return error;
        return error.with("failure", error.get("failure").with("cause", cause));
    }

    private Throwable restore(Json json) {
        Throwable error = recorded("an exception", () -> execution.host.errors.restoreExactly(json));
        if (!(error instanceof Errors.BranchCancelled)) execution.restored.addAll(Errors.chain(error));
        return error;
    }

    <T> T decode(byte[] json, TypeRef<T> type, String kind, String name) {
        Values values = execution.host.values;
        return recorded(kind + " '" + name + "'", () -> values.decode(json, type, ErrorCode.UNDECODABLE_RESULT));
    }

    /** Reports a step's exception whose class or fields may have been renamed. */
    void checkRegistered(String step, Frame reply) {
        if (reply.kind != Wire.FAILURE) return;
        Json error = Json.wrap(reply.payload);
        Json both = execution.host.errors.withCopy(error);
        if (both != null) execution.send(new Frame(Wire.MISMATCH, step).options("compare", "error").payload(both.bytes()));
        String name = execution.host.errors.unknownType(error);
        if (name == null) return;
        String text = "the recorded exception type '" + name + "' is not registered; keep that name with ExceptionType.named";
        execution.host.values.warnOnce(text);
        execution.send(new Frame(Wire.MISMATCH).options("ifStrict", true).text(text));
    }

    /** Has the engine look for members of a recorded value that its decoded copy lacks. */
    void compare(String subject, String name, byte[] json, Object value, TypeRef<?> type) {
        Frame frame = execution.host.values.comparison(subject, name, json, value, type);
        if (frame != null) execution.send(frame);
    }

    /** Decodes every recorded value and exception. If that fails, the run is paused until its code is corrected. */
    private <T> T recorded(String subject, Supplier<T> decoder) {
        try {
            return decoder.get();
        } catch (FlotillaException e) {
            execution.send(new Frame(Wire.MISMATCH).text(subject + ": " + e.getMessage()));
            while (true) suspend();
        }
    }

    /** Makes a call that waits for a message, and checks the type of each message that is offered. */
    Frame receive(Frame call, TypeRef<?> type, boolean allowsNull) {
        send(call);
        Frame event;
        while ((event = next()).kind == Wire.CHECK) checkType(event, type, allowsNull);
        return value(event);
    }

    void checkType(Frame check, TypeRef<?> type, boolean allowsNull) {
        String problem = "";
        try {
            Object value = execution.host.values.decode(check.payload, type, ErrorCode.UNDECODABLE_INPUT);
            if (value == null && !allowsNull) problem = "null is not a " + type;
        } catch (FlotillaException e) {
            problem = e.getMessage();
        }
        execution.send(new Frame(Wire.CHECKED).call(check.call).text(problem));
    }

    // Scopes.

    <I, O> void runWorkflow(Workflow<I, O> workflow, byte[] input) {
        Values values = execution.host.values;
        Callable<byte[]> function = () -> {
            O output = workflow.function.run(Input.decode(this, input, workflow.input), new WorkflowContext(execution));
            return values.checked(output, workflow.output, "the output", this).bytes();
        };
        Outcome<byte[]> outcome = runScope(0, () -> execution.host.interceptors.around(
                InterceptedCall.Kind.WORKFLOW, workflow.name(), execution, headers, function));
        if (!execution.isReplaying) {
            execution.unjoined.values().forEach(dropped -> Log.failure(
                    "a branch of workflow '" + execution.workflowId + "' failed, and nobody has joined it", dropped));
        }
        Throwable error = outcome.error();
        if (error == null || execution.isReplaying || error instanceof RunCancelledException
                || error instanceof Continuation || endsAsCancelled(error)) {
            return;
        }
        // The handler that has cancelled the function has logged its own exception.
        if (error instanceof Errors.BranchCancelled && execution.handlers != null && execution.handlers.failure != null) return;
        // A bug only pauses a strict run, and nothing fails a run that continues as new.
        String what = isBug(error) || execution.isContinuing ? "has thrown an exception" : "failed";
        Log.failure("workflow '" + execution.workflowId + "' " + what, error);
    }

    /** Opens a scope, runs its code on this branch, and waits for the library's verdict. */
    <T> T callScope(Frame call, Callable<T> part) {
        send(call);
        Frame event = next();
        Outcome<T> outcome = null;
        if (event.kind == Wire.ENTER) {
            if (call.kind == Wire.SHIELD) execution.scopes.get(event.call).isShield = true;
            outcome = runScope(event.call, part);
            event = next();
            if (outcome.error() instanceof Continuation continuation) throw continuation;
        }
        if (event.kind != Wire.VALUE) throw Errors.rethrow(error(event, outcome));
        return outcome.get();
    }

    /** Runs the code of a scope that was entered, ends the branches that it has forked, and sends its outcome. */
    <T> Outcome<T> runScope(int number, Callable<? extends T> part) {
        Scope outer = scope;
        Scope inner = execution.scopes.get(number);
        inner.fiber = this;
        inner.outer = outer;
        scope = inner;
        Outcome<T> outcome = Outcome.of(part);
        if (execution.isOver) throw new ExecutionOver();
        boolean isFinal = number == 0 || inner.isHandler;
        inner.isFailing = outcome.error() != null;
        boolean endsHandlers = (number == 0 || inner.isSaga && inner.isFailing) && execution.handlers != null;
        if (outcome.error() != null) reportSuppressed(outcome.error(), isFinal);
        if ((endsHandlers || !inner.branches.isEmpty()) && isBug(outcome.error())) {
            // A strict run must pause before its other branches are cancelled and start their undo steps.
            execution.send(new Frame(Wire.MISMATCH).options("ifStrict", true)
                    .text(execution.host.errors.suspicion(outcome.error())));
        }
        for (Branch<?> branch : inner.branches) branch.requestCancellation();
        if (endsHandlers) execution.handlers.end(inner);
        while (!inner.branches.isEmpty()) inner.branches.iterator().next().awaitEnd(this);
        // A cancelled branch may have registered a handler.
        if ((number == 0 || inner.isSaga) && execution.handlers != null) execution.handlers.end(inner);
        inner.isSaga = false;
        inner.isShield = false;
        scope = outer;
        execution.scopes.remove(number);
        Frame end = outcome.error() == null ? new Frame(Wire.EXIT) : thrown(outcome.error(), isFinal);
        if (isFinal && outcome.error() == null) end.payload((byte[]) outcome.value());
        execution.send(end.call(number));
        return outcome;
    }

    /** The exception of a resource's {@code close} is hidden behind the one that has ended its block. */
    private void reportSuppressed(Throwable error, boolean isFinal) {
        for (Throwable hidden : error.getSuppressed()) {
            if (isFinal && !execution.isReplaying) {
                Log.failure("the cleanup of workflow '" + execution.workflowId + "' has failed", hidden);
            }
            if (!isBug(hidden)) continue;
            execution.send(new Frame(Wire.MISMATCH).options("ifStrict", true).text(execution.host.errors.suspicion(hidden)));
        }
    }

    /** Returns whether the function's final exception is the run's cancellation, or was caused by it. */
    private boolean endsAsCancelled(Throwable error) {
        // Version 0.2.0 failed a run whose cancellation was wrapped. Its history must still replay.
        return execution.hasHeard && Errors.chain(error).stream().anyMatch(RunCancelledException.class::isInstance)
                && !execution.host.failedRuns.containsKey(execution.facts.get("runId").asText());
    }

    boolean isBug(Throwable error) {
        return Errors.chain(error).stream()
                .takeWhile(cause -> !execution.restored.contains(cause))
                .anyMatch(cause -> cause instanceof NullPointerException || cause instanceof LinkageError);
    }

    private Frame thrown(Throwable error, boolean isFinal) {
        boolean isBug = isBug(error);
        boolean isCancellation = isFinal && endsAsCancelled(error);
        Json json = execution.host.errors.thrown(error, isCancellation, execution.isReplaying || isBug);
        Frame origin = Errors.chain(error).stream().map(execution.origins::get).filter(Objects::nonNull).findFirst()
                .orElse(null);
        boolean isUnchanged = execution.origins.containsKey(error);
        // An inner scope throws the exception itself, so the library's copy of it may be stale.
        if (isCancellation) {
            isUnchanged &= error instanceof RunCancelledException;
        } else if (isFinal) {
            Json cause = isUnchanged ? execution.host.errors.changedCause(error, Json.wrap(origin.payload)) : null;
            Json revised = cause == null || !(error instanceof FlotillaException) ? json
                    : json.with("code", null).with("type", cause.get("type")).with("value", cause.get("value"));
            Frame source = originOfCause(error);
            if ((cause != null || source != null) && mayEndWith(revised)) {
                json = revised;
                origin = source == null ? origin : source;
                isUnchanged = false;
            }
        }
        var frame = new Frame(Wire.THROW).payload((isBug ? json.with("isBug", true) : json).bytes());
        return origin == null ? frame : frame.scope(origin.call).flags(isUnchanged ? Wire.FLAG_UNCHANGED : 0);
    }

    /** Returns the failure from which the code has taken a cause, to throw that without it, or null. */
    private Frame originOfCause(Throwable error) {
        Throwable taken = Errors.chain(error).stream().filter(execution.restored::contains).findFirst().orElse(null);
        if (taken == null) return null;
        for (var origin : execution.origins.entrySet()) {
            if (execution.restored.contains(origin.getKey()) && origin.getKey().getCause() == taken) return origin.getValue();
        }
        return null;
    }

    /** Version 0.2.0 ended a run with the exception as it was before its change. Its history must still replay. */
    private boolean mayEndWith(Json description) {
        Json recorded = execution.host.failedRuns.get(execution.facts.get("runId").asText());
        return recorded == null || Stream.of("type", "message")
                .allMatch(name -> Objects.equals(recorded.get(name).asText(), description.get(name).asText()));
    }
}
