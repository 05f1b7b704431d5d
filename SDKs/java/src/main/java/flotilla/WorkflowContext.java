package flotilla;

import java.lang.System.Logger;
import java.time.Duration;
import java.time.Instant;
import java.util.AbstractMap;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.function.BooleanSupplier;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.function.Supplier;

/**
 * The durable operations of a running workflow.
 *
 * <p>The function is replayed from its start after a failover or an eviction. Each replay gets the same outcomes in the
 * same order. Calls are identified by their name and its occurrence, so give concurrent branches different names. A
 * step that a deploy inserts before another of the same name needs a {@linkplain StepOptions#key key}.
 *
 * <p>Only the function and its branches may use the context. One of them runs at a time, so they can share plain
 * variables. When the function must stop on this node, its calls throw an {@code Error}. Do not catch that.
 */
public final class WorkflowContext extends RunContext {
    WorkflowContext(Execution execution) {
        super(execution);
    }

    @Override
    byte[] call(Frame frame) {
        return execution.fiber().call(frame).payload;
    }

    @Override
    <T> T decode(byte[] json, TypeRef<T> type, String kind, String name) {
        // Recording a checkpoint's defaults would let other branches overtake this one in an older history.
        T value = kind.equals("checkpoint") ? execution.fiber().decode(json, type, kind, name)
                : Input.decodeReceived(execution.fiber(), json, type, kind, name);
        if (kind.equals("checkpoint") || kind.equals("condition")) execution.fiber().compare(kind, name, json, value, type);
        return value;
    }

    @Override
    byte[] encode(Object value, TypeRef<?> type, String name) {
        return values.checked(value, type, "the value for '" + name + "'", execution.fiber()).bytes();
    }

    @Override
    public Logger logger() {
        return logger(Log.WORKFLOWS);
    }

    /** Wraps your own logger, so that it prefixes the workflow ID and is silent during a replay. */
    public Logger logger(Logger target) {
        return new RunLogger(target, workflowId(), () -> execution.isReplaying || execution.isOver);
    }

    @Override
    public Map<String, String> headers() {
        return execution.headersOfCaller();
    }

    /** Ends a stream for its readers, while the run continues. A later {@code emit} opens it again. */
    public void closeStream(String stream) {
        call(new Frame(Wire.CLOSE_STREAM, stream));
    }

    /** Returns one of the run's transcripts, which is empty at first. */
    public <T> Transcript<T> transcript(String name, Class<T> item) {
        return transcript(name, TypeRef.of(item));
    }

    /** Returns a transcript whose items have a generic type. */
    public <T> Transcript<T> transcript(String name, TypeRef<T> item) {
        return new Transcript<>(this, name, item);
    }

    /**
     * Returns whether the history is so long that the function should {@linkplain #continueAsNew continue as new}. A
     * replay sees it change at the same point, and a condition can wait for it.
     */
    public boolean shouldContinueAsNew() {
        return execution.isHistoryLong;
    }

    /** Returns the number of this execution, which {@link #continueAsNew} increases. */
    public long executionNumber() {
        return execution.facts.get("execution").asLong();
    }

    /**
     * Runs a step at least once, and records its result or its exception.
     *
     * @throws StepFailedException if the step throws, unless it throws a registered {@link ExceptionType}
     */
    public <T> T step(String name, Class<T> type, StepFunction<? extends T> code) {
        return step(name, TypeRef.of(type), StepOptions.defaults(), code);
    }

    /** Runs a step, and retries it. Its last exception arrives as a {@link StepFailedException}. */
    public <T> T step(String name, Class<T> type, Retry retry, StepFunction<? extends T> code) {
        return step(name, TypeRef.of(type), StepOptions.defaults().retry(retry), code);
    }

    /** Runs a step with options. */
    public <T> T step(String name, Class<T> type, StepOptions options, StepFunction<? extends T> code) {
        return step(name, TypeRef.of(type), options, code);
    }

    /** Runs a step whose result has a generic type. */
    public <T> T step(String name, TypeRef<T> type, StepFunction<? extends T> code) {
        return step(name, type, StepOptions.defaults(), code);
    }

    /** Runs a step whose result has a generic type, and retries it. */
    public <T> T step(String name, TypeRef<T> type, Retry retry, StepFunction<? extends T> code) {
        return step(name, type, StepOptions.defaults().retry(retry), code);
    }

    /** Runs a step whose result has a generic type, with options. */
    public <T> T step(String name, TypeRef<T> type, StepOptions options, StepFunction<? extends T> code) {
        Objects.requireNonNull(code, "code");
        Fiber fiber = execution.fiber();
        if (execution.handlers != null && execution.handlers.haveCancelled(fiber) && Cleanup.isRunning()) {
            return shielded(() -> step(name, type, options, code));
        }
        Step step = new Step(name, code, options.retry, options.isAtMostOnce, type, options.database);
        boolean hadHeard = fiber.hasHeard;
        Frame reply = step.call(fiber, options);
        if (!hadHeard && step.wasSkipped(reply) && Cleanup.isRunning() && patched(Cleanup.PATCH)) {
            reply = step.call(fiber, options);
            // The branch's own code has not seen the cancellation, so its next call gets it.
            fiber.hasHeard = false;
        }
        fiber.checkRegistered(name, reply);
        T value = fiber.decode(fiber.value(reply).payload, type, "step", name);
        if (!reply.has(Wire.FLAG_COMPARE)) return value;
        fiber.compare("step", name, reply.payload, value, type);
        // A deploy may have added a field with a generated default.
        String label = options.key == null ? name : name + " " + values.key(options.key).toString().hashCode();
        return Input.withFixedDefaults(fiber, reply.payload, value, type, "step", label);
    }

    /** Runs a step that has no result. */
    public void step(String name, StepAction code) {
        step(name, StepOptions.defaults(), code);
    }

    /** Runs a step that has no result, and retries it. */
    public void step(String name, Retry retry, StepAction code) {
        step(name, StepOptions.defaults().retry(retry), code);
    }

    /** Runs a step that has no result, with options. */
    public void step(String name, StepOptions options, StepAction code) {
        step(name, TypeRef.VOID, options, Step.function(code));
    }

    /** Repeats a step at an interval until its result is accepted. Returns nothing if the attempts run out. */
    public <T> Optional<T> poll(String name, Class<T> type, Duration interval, int attempts,
            StepFunction<? extends T> code, Predicate<? super T> isDone) {
        Check.atLeast(1, attempts, "attempts");
        for (int attempt = 0; attempt < attempts; attempt++) {
            if (attempt > 0) sleep(name, interval);
            T value = step(name, type, code);
            if (isDone.test(value)) return Optional.ofNullable(value);
        }
        return Optional.empty();
    }

    /** Sleeps durably, for at most 100 years. A run that is evicted meanwhile holds no thread. */
    public void sleep(Duration duration) {
        sleep("sleep", duration);
    }

    /** Sleeps durably, with a named timer. */
    public void sleep(String name, Duration duration) {
        call(new Frame(Wire.SLEEP, name).options("duration", duration));
    }

    /** Sleeps durably until a time. */
    public void sleepUntil(Instant time) {
        sleepUntil("sleep", time);
    }

    /** Sleeps durably until a time, with a named timer. */
    public void sleepUntil(String name, Instant time) {
        call(new Frame(Wire.SLEEP, name).options("until", time));
    }

    private Json recorded(int kind, String name) {
        return Json.wrap(call(new Frame(kind, name)));
    }

    /** Returns the current time, and records it. */
    public Instant now() {
        return now("");
    }

    /** Returns the current time, and records it under a name. Concurrent branches need different names. */
    public Instant now(String name) {
        return Instant.ofEpochSecond(0, recorded(Wire.NOW, name).asLong());
    }

    /** Returns 64 random bits, and records them. Use them as the seed of a {@code Random} if you need more. */
    public long random() {
        return random("");
    }

    /** Returns 64 random bits, and records them under a name. */
    public long random(String name) {
        return Long.parseUnsignedLong(recorded(Wire.RANDOM, name).toString());
    }

    /** Returns a random UUID, and records it. */
    public UUID uuid() {
        return uuid("");
    }

    /** Returns a random UUID, and records it under a name. */
    public UUID uuid(String name) {
        return UUID.fromString(recorded(Wire.UUID, name).asText());
    }

    /** Returns whether the run was cancelled. A replay gets the same answer. */
    public boolean isCancelled() {
        return isCancelled("");
    }

    /** Returns whether the run was cancelled, and records the answer under a name. */
    public boolean isCancelled(String name) {
        return recorded(Wire.IS_CANCELLED, name).isTrue();
    }

    /**
     * Returns false in runs that passed this point before the named change was deployed, and true in all others. No
     * other branch runs until it returns, unless the run first reached it while the fleet had nodes of version 0.2.0.
     */
    public boolean patched(String change) {
        return execution.fiber().patched(change);
    }

    /**
     * Starts the function again with a new input and an empty history. It never returns. Any branch may call it, except
     * in a handler.
     *
     * <p>An {@code Error} unwinds the calling branch and those that forked it. The steps in their {@code finally}
     * blocks run, and the undo steps around the call are dropped. Other branches are cancelled as at a return, with
     * their undo steps and their shielded cleanup. Messages that were not received go to the next execution.
     */
    public <T> T continueAsNew(Object input) {
        return restart(input, null);
    }

    /** Continues as another version of the workflow. It never returns. */
    public <T> T continueAsNew(Object input, int version) {
        return restart(input, version);
    }

    private <T> T restart(Object input, Integer version) {
        Fiber fiber = execution.fiber();
        Frame call = new Frame(Wire.CONTINUE_AS_NEW).options("version", version, "unwinds", true);
        fiber.call(call.payload(version == null
                ? encode(input, execution.workflow.input, "continueAsNew") : undeclared(input, "continueAsNew")));
        throw Continuation.begin(fiber);
    }

    /** Waits for the next signal of a kind. */
    public <T> T receive(Signal<T> signal) {
        return message(new Frame(Wire.RECEIVE, signal.name), Json.EMPTY, signal.value, signal.name).orElseThrow();
    }

    /** Waits for the next signal of a kind. Returns nothing if the timeout expires first. */
    public <T> Optional<T> receive(Signal<T> signal, Duration timeout) {
        Json options = Json.object("timeout", Objects.requireNonNull(timeout, "timeout"));
        return message(new Frame(Wire.RECEIVE, signal.name), options, signal.value, signal.name);
    }

    <T> Optional<T> message(Frame call, Json options, TypeRef<T> type, String name) {
        Frame reply = execution.fiber().receive(call.options(options.with("type", type.toString())), type, false);
        return optional(reply.payload, type, "message", name);
    }

    /** Waits for the next update of a kind. Its sender waits until you reply to it or reject it. */
    public <I, O> UpdateRequest<I, O> receive(Update<I, O> update) {
        Frame call = new Frame(Wire.RECEIVE_UPDATE, update.name).options("type", update.input.toString());
        Frame reply = execution.fiber().receive(call, update.input, update.input.type() == Void.class);
        return new UpdateRequest<>(this, update, reply, decode(reply.payload, update.input, "update", update.name));
    }

    /**
     * Runs a branch for each signal of a kind, from now until the function ends. It does not wait.
     *
     * <p>Handlers start in the order of their messages, and interleave like other branches. Those that still run when the
     * function ends are cancelled, so call {@link #awaitHandlers} first. An exception cancels the function, and fails
     * the run.
     *
     * <p>Inside {@link #compensating}, the registration ends with the saga. If that fails, it cancels the running handlers
     * and waits for them before its undo steps start. If it succeeds, they continue, and their {@code undo} does nothing.
     *
     * @throws FlotillaException with {@code DUPLICATE_STEP} if the signal has a handler already, or with
     *     {@code WRONG_STATE} in a saga inside a shield, which would miss the handler's failure
     */
    public <T> void handle(Signal<T> signal, MessageAction<? super T> handler) {
        Objects.requireNonNull(handler, "handler");
        handlers().add(false, signal.name, signal.value, null, value -> {
            handler.run(value);
            return Frame.EMPTY;
        });
    }

    /**
     * Runs a branch for each update of a kind, as for {@linkplain #handle(Signal, MessageAction) a signal}. The sender
     * gets the result, or {@code REJECTED} with the exception. The run continues in both cases.
     */
    public <I, O> void handle(Update<I, O> update, Part<? super I, ? extends O> handler) {
        handleUpdate(update, null, handler);
    }

    /**
     * Handles the updates that a validator accepts. The validator throws to reject one. It must only read the function's
     * variables, because it can run twice for an update, and does not run in a replay.
     */
    public <I, O> void handle(Update<I, O> update, MessageAction<? super I> validator, Part<? super I, ? extends O> handler) {
        handleUpdate(update, Objects.requireNonNull(validator, "validator"), handler);
    }

    private <I, O> void handleUpdate(
            Update<I, O> update, MessageAction<? super I> validator, Part<? super I, ? extends O> handler) {
        Objects.requireNonNull(handler, "handler");
        handlers().add(
                true, update.name, update.input, validator, input -> encode(handler.run(input), update.output, update.name));
    }

    private Handlers handlers() {
        execution.fiber();
        if (execution.handlers == null) execution.handlers = new Handlers(execution);
        return execution.handlers;
    }

    /** Waits until no handler is running. Call it before you return or continue as new. A handler must not call it. */
    public void awaitHandlers() {
        call(new Frame(Wire.AWAIT_HANDLERS));
    }

    /**
     * Starts no further handler in this execution, and waits for those that are running. After {@link #continueAsNew},
     * the next execution gets the remaining messages. After a return, those are lost.
     */
    public void stopAndAwaitHandlers() {
        call(new Frame(Wire.AWAIT_HANDLERS).options("stop", true));
    }

    /** Answers a query from now on. The handler runs while the function waits, and must only read its variables. */
    public <I, O> void answer(Query<I, O> query, Function<? super I, ? extends O> handler) {
        Objects.requireNonNull(handler, "handler");
        execution.fiber();
        execution.send(new Frame(Wire.ANSWERS, query.name));
        execution.queries.put(query.name, input -> {
            O output = handler.apply(values.decode(input, query.input, ErrorCode.UNDECODABLE_INPUT));
            return values.checked(output, query.output, "the answer to '" + query.name + "'").bytes();
        });
    }

    /**
     * Waits until a predicate over the function's variables is true. It is evaluated whenever all branches wait, and
     * again just before this call returns. If another branch has made it false by then, the wait resumes.
     */
    public void await(String name, BooleanSupplier condition) {
        await(name, Boolean.class, () -> condition.getAsBoolean() ? true : null);
    }

    /** Waits until a predicate is true. Returns false if the timeout expires first. */
    public boolean await(String name, Duration timeout, BooleanSupplier condition) {
        return await(name, Boolean.class, timeout, () -> condition.getAsBoolean() ? true : null).isPresent();
    }

    /** Waits until a function of the variables returns a value other than null, and records that value. */
    public <T> T await(String name, Class<T> type, Supplier<? extends T> condition) {
        byte[] json = Condition.await(execution.fiber(), name, null, TypeRef.of(type), condition);
        return decode(json, TypeRef.of(type), "condition", name);
    }

    /** Waits until a function of the variables returns a value. Returns nothing if the timeout expires first. */
    public <T> Optional<T> await(String name, Class<T> type, Duration timeout, Supplier<? extends T> condition) {
        Objects.requireNonNull(timeout, "timeout");
        byte[] json = Condition.await(execution.fiber(), name, timeout, TypeRef.of(type), condition);
        return optional(json, TypeRef.of(type), "condition", name);
    }

    /** Creates a token with which another system can complete a wait. */
    public <T> Awakeable<T> awakeable(String name, Class<T> type) {
        return awakeable(name, TypeRef.of(type), null, null);
    }

    /** Creates an awakeable that expires after a timeout, or after a time without heartbeats. Either may be null. */
    public <T> Awakeable<T> awakeable(String name, TypeRef<T> type, Duration timeout, Duration heartbeatTimeout) {
        Check.that(type.type() != Void.class, "an awakeable needs a value; use Boolean.class or Json.class");
        Frame call = new Frame(Wire.AWAKEABLE, name).options("timeout", timeout, "heartbeatTimeout", heartbeatTimeout);
        return new Awakeable<>(this, name, type, execution.fiber().call(call));
    }

    /** Starts a child workflow, which is terminated if this run ends first. */
    public <I, O> Child<O> child(Workflow<I, O> workflow, I input) {
        return child(workflow, input, ChildOptions.defaults());
    }

    /** Starts a child workflow with options. */
    public <I, O> Child<O> child(Workflow<I, O> workflow, I input, ChildOptions options) {
        Check.that(!options.json.members().containsKey("cancelsWithCaller"), "child does not take cancelWithCaller; "
                + "use runChild, in branches for several children, or cancel the child in cleanup");
        return startChild(workflow, input, options);
    }

    /** Starts a child workflow, and waits for its {@linkplain Child#result output}. */
    public <I, O> O runChild(Workflow<I, O> workflow, I input) {
        return runChild(workflow, input, ChildOptions.defaults());
    }

    /** Runs a child workflow with options, which may include {@link ChildOptions#cancelWithCaller}. */
    public <I, O> O runChild(Workflow<I, O> workflow, I input, ChildOptions options) {
        return startChild(workflow, input, options).result();
    }

    private <I, O> Child<O> startChild(Workflow<I, O> workflow, I input, ChildOptions options) {
        Frame call = new Frame(Wire.CHILD, workflow.name()).payload(encode(input, workflow.input, workflow.name()));
        return new Child<>(this, workflow.output, execution.host.interceptors.call(InterceptedCall.Kind.CHILD, workflowId(),
                execution.fiber(), call, options.json.with("version", workflow.version())));
    }

    /** Sends a signal to another run, exactly once. */
    public <T> void signal(String workflowId, Signal<T> signal, T value) {
        signal(workflowId, signal, value, Headers.NONE);
    }

    /** Sends a signal with further {@linkplain #headers headers}. */
    public <T> void signal(String workflowId, Signal<T> signal, T value, Map<String, String> headers) {
        Fiber fiber = execution.fiber();
        Frame call = new Frame(Wire.SIGNAL, signal.name).payload(values.ofSignal(value, signal, fiber).bytes());
        execution.host.interceptors.call(
                InterceptedCall.Kind.SIGNAL, workflowId, fiber, call, Headers.addTo(Json.object("id", workflowId), headers));
    }

    /** Calls a method of a durable object, exactly once. If the method throws, the code is {@code REJECTED}. */
    public <I, O> O call(DurableObject<?> object, String key, ObjectMethod<I, O> method, I input) {
        Frame call = new Frame(Wire.CALL_OBJECT, method.name).payload(encode(input, method.input, method.name))
                .options("object", object.name(), "version", object.version(), "key", key);
        return decode(call(call), method.output, "method", method.name);
    }

    /** Has a task worker, in any language, run a task. Returns its result. */
    public <T> T task(String name, Class<T> type, Object input, TaskOptions options) {
        return task(name, TypeRef.of(type), input, options);
    }

    /** Has a task worker run a task whose result has a generic type. */
    public <T> T task(String name, TypeRef<T> type, Object input, TaskOptions options) {
        Frame call = new Frame(Wire.TASK, name).options(options.json).payload(encode(input, Values.ANY, name));
        return decode(call(call), type, "task", name);
    }

    /** Runs a graph of tasks, written as in the HTTP API. Returns its output. */
    public <T> T graph(Json graph, Class<T> type, Object input) {
        Frame call = new Frame(Wire.GRAPH).options("graph", graph).payload(encode(input, Values.ANY, "graph"));
        return decode(call(call), TypeRef.of(type), "the output of", "graph");
    }

    /** Starts a concurrent branch. It begins when the caller next waits. */
    public <T> Branch<T> fork(Callable<? extends T> code) {
        return new Branch<>(execution.fiber(), code);
    }

    /** Starts a concurrent branch that has no result. */
    public Branch<Void> fork(Action code) {
        return fork(Scopes.callable(code));
    }

    /** Waits until one of the branches has ended, and returns it. The others keep running until you cancel them. */
    public <B extends Branch<?>> B first(List<B> branches) {
        return Branch.first(execution.fiber(), List.copyOf(branches));
    }

    /**
     * Runs a part of the function, and cancels it at a recorded deadline. A part that still returns keeps its result.
     *
     * @throws FlotillaException with {@code TIMED_OUT}, after the part has ended
     */
    public <T> T withTimeout(Duration timeout, Callable<T> part) {
        return withTimeout("timeout", timeout, part);
    }

    /** Runs a part of the function with a named timeout. */
    public <T> T withTimeout(String name, Duration timeout, Callable<T> part) {
        return execution.fiber().callScope(new Frame(Wire.TIMEOUT, name).options("duration", timeout), part);
    }

    /** Runs a part that has no result with a timeout. */
    public void withTimeout(Duration timeout, Action part) {
        withTimeout(timeout, Scopes.callable(part));
    }

    /**
     * Runs cleanup that no cancellation or timeout interrupts. They reach the first call after it.
     *
     * <p>Use it for every step in a {@code finally} block. Without it, a cancellation that arrives during the last step
     * of the {@code try} block is thrown by the cleanup step, which then never runs.
     */
    public <T> T shielded(Callable<T> part) {
        return execution.fiber().callScope(new Frame(Wire.SHIELD), part);
    }

    /** Runs cleanup that has no result. */
    public void shielded(Action part) {
        shielded(Scopes.callable(part));
    }

    /**
     * Runs a part of the function. If it throws or is cancelled, its undo steps run in reverse order.
     *
     * @throws FlotillaException with {@code COMPENSATION_FAILED} if an undo step fails; else what the part threw
     */
    public <T> T compensating(Part<Compensation, T> part) {
        return Compensation.run(execution.fiber(), part);
    }

    /** Runs a branch for each item, and returns their results in order. The first failure cancels the others. */
    public <I, T> List<T> map(Collection<I> items, Part<? super I, ? extends T> code) {
        return this.<I, T>map(items, MapOptions.defaults(), code).get();
    }

    /**
     * Runs a branch for each item. Each branch has its own names, so all of them can have a step of one name.
     *
     * <p>The elements of a set identify their branches, and run in ascending order. Other items are identified by their
     * index, and a replay that passes different ones pauses the run.
     */
    public <I, T> BranchResults<T> map(Collection<I> items, MapOptions options, Part<? super I, ? extends T> code) {
        return Scopes.map(execution.fiber(), items, options, code);
    }

    /** Runs a branch for each entry, in ascending order of the keys, which identify the branches. */
    public <K, V, T> BranchResults<T> map(
            Map<K, V> items, MapOptions options, Part<Map.Entry<K, V>, ? extends T> code) {
        Map<K, Map.Entry<K, V>> entries = new HashMap<>();
        items.forEach((key, value) -> entries.put(key, new AbstractMap.SimpleImmutableEntry<>(key, value)));
        return map(entries.keySet(), options, key -> code.run(entries.get(key)));
    }

    /** Runs different functions as the branches of a map. */
    public <T> BranchResults<T> branches(MapOptions options, List<? extends Callable<? extends T>> branches) {
        return Scopes.branches(execution.fiber(), options, List.copyOf(branches));
    }
}
