package flotilla;

import java.util.ArrayDeque;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * The signal and update handlers of an execution. Only the holder of its baton uses them.
 *
 * <p>Each handler has one HANDLE call that waits for a message, and one for each message that it is working on. A
 * waiting call holds no thread.
 */
final class Handlers {
    /** The first exception of a signal's handler. It fails the run. */
    Throwable failure;

    private final Execution execution;
    private final Scope root;
    private final Map<String, Handler<?>> signals = new LinkedHashMap<>();
    private final Map<String, Handler<?>> updates = new LinkedHashMap<>();
    /** The calls that wait or run a handler. Cancelling one whose handler has ended could lose its answer. */
    private final Set<Integer> cancellable = new LinkedHashSet<>();
    /** The branches whose handlers have yet to start, in the order of their messages. */
    private final ArrayDeque<Fiber> starting = new ArrayDeque<>();
    /** The saga that each open call belongs to, or the root. */
    private final Map<Integer, Scope> openCalls = new LinkedHashMap<>();
    private boolean isClosed;

    Handlers(Execution execution) {
        this.execution = execution;
        root = execution.scopes.get(0);
    }

    /** Registers a handler. Its code returns the encoded answer. */
    <T> void add(boolean isUpdate, String name, TypeRef<T> type, MessageAction<? super T> validator, Part<T, byte[]> code) {
        var handler = new Handler<>(isUpdate, name, type, validator, code);
        if (!isUpdate && handler.owner.isShielded()) {
            throw new FlotillaException(ErrorCode.WRONG_STATE,
                    "the handler of " + handler + " could not fail a saga inside a shield; use receive or an update");
        }
        if ((isUpdate ? updates : signals).putIfAbsent(name, handler) != null) {
            throw new FlotillaException(ErrorCode.DUPLICATE_STEP, handler + " has a handler already");
        }
        if (isEnding(handler.owner)) handler.remove(); else handler.listen();
    }

    /** Returns the verdict for a CHECK or a QUERY with the flag VALIDATE. */
    byte[] validate(Frame request) {
        Handler<?> handler = updates.get(request.name);
        // Its saga may have ended since the query was sent.
        return (handler == null || handler.validator == null ? Json.NULL : handler.verdict(request)).bytes();
    }

    /** Returns whether this is the function's own branch, and the failure of a handler has cancelled its scope. */
    boolean haveCancelled(Fiber fiber) {
        return fiber == root.fiber && root.isAbandoned && fiber.scope.isAbandoned;
    }

    /**
     * Removes the handlers of the function or of a saga. The running ones are cancelled and awaited, but a successful
     * saga leaves them to the saga or the function around it.
     */
    void end(Scope scope) {
        isClosed |= scope == root;
        Scope heir = scope == root || scope.isFailing ? scope : scope.outer.saga();
        openCalls.replaceAll((call, owner) -> owner == scope ? heir : owner);
        for (var named : List.of(signals, updates)) {
            for (Handler<?> handler : List.copyOf(named.values())) {
                if (handler.owner == scope) handler.remove();
            }
        }
        if (!isEnding(heir)) return;
        openCalls.forEach((call, owner) -> {
            if (owner == heir) cancel(call);
        });
        while (openCalls.containsValue(scope)) scope.fiber.suspend();
    }

    private boolean isEnding(Scope owner) {
        return owner == root ? isClosed : owner.isFailing;
    }

    private void cancel(int call) {
        if (cancellable.remove(call)) execution.send(new Frame(Wire.CANCEL).call(call));
    }

    /** Unwraps a cancellation that a handler has wrapped, because it must not fail the run. */
    private static Throwable cancellationIn(Throwable error, Fiber fiber) {
        return Errors.chain(error).stream().filter(link -> link instanceof RunCancelledException && fiber.hasHeard
                || link instanceof Errors.BranchCancelled && fiber.scope.isAbandoned).findFirst().orElse(null);
    }

    private final class Handler<T> {
        private final boolean isUpdate;
        private final String name;
        private final TypeRef<T> type;
        private final MessageAction<? super T> validator;
        private final Part<T, byte[]> code;
        private final Scope owner = execution.fiber().scope.saga();
        private boolean isRemoved;
        /** The call that waits for the next message, or 0. */
        private int waiting;
        /** Whether a waiting call has received the run's cancellation. */
        private boolean hasHeard;

        Handler(boolean isUpdate, String name, TypeRef<T> type, MessageAction<? super T> validator, Part<T, byte[]> code) {
            this.isUpdate = isUpdate;
            this.name = name;
            this.type = type;
            this.validator = validator;
            this.code = code;
        }

        void remove() {
            isRemoved = true;
            cancel(waiting);
            (isUpdate ? updates : signals).remove(name);
        }

        void listen() {
            waiting = 0;
            if (isClosed || isRemoved || owner.isAbandoned) return;
            Frame call = new Frame(Wire.HANDLE, name).scope(owner.number).flags(hasHeard ? Wire.FLAG_HEARD : 0)
                    .options("update", isUpdate, "type", type.toString(), "validates", validator != null);
            waiting = execution.call(call, this::receive);
            cancellable.add(waiting);
            openCalls.put(waiting, owner);
        }

        private void receive(Frame event) {
            switch (event.kind) {
                case Wire.CHECK -> new Fiber(execution, root, false, fiber -> check(fiber, event)).wake();
                case Wire.ENTER -> {
                    listen();
                    execution.scopes.get(event.call).isHandler = true;
                    new Fiber(execution, owner, false, fiber -> {
                        fiber.headers = Headers.of(event);
                        fiber.runScope(event.call, () -> run(fiber, event.payload));
                        cancellable.remove(event.call);
                    }).wake();
                }
                default -> end(event);
            }
        }

        private void end(Frame reply) {
            cancellable.remove(reply.call);
            Scope scope = openCalls.remove(reply.call);
            if (isEnding(scope) && !openCalls.containsValue(scope)) scope.fiber.wake();
            if (reply.call != waiting) return;
            if (ErrorCode.CANCELLED.wireName().equals(Json.wrap(reply.payload).get("code").asText())) {
                hasHeard = true;
                listen();
            }
        }

        private void check(Fiber fiber, Frame check) {
            if (check.has(Wire.FLAG_VALIDATE)) {
                execution.send(new Frame(Wire.CHECKED).call(check.call).payload(validate(check)));
            } else {
                fiber.checkType(check, type, allowsNull());
            }
        }

        private boolean allowsNull() {
            return type.type() == Void.class;
        }

        Json verdict(Frame request) {
            T input;
            try {
                input = execution.host.values.decode(request.payload, type, ErrorCode.UNDECODABLE_INPUT);
            } catch (FlotillaException e) {
                // The check of its type rejects it, with the reason.
                return Json.NULL;
            }
            if (input == null && !allowsNull()) return Json.NULL;
            Throwable refusal = execution.read(Headers.of(request),
                    () -> Outcome.of(Scopes.callable(() -> validator.run(input))).error());
            return refusal == null ? Json.NULL : execution.host.errors.ofWork(refusal);
        }

        private byte[] run(Fiber fiber, byte[] message) throws Exception {
            try {
                T input = decodeInOrder(fiber, message);
                return execution.host.interceptors.around(
                        InterceptedCall.Kind.HANDLER, name, execution, fiber.headers, () -> code.run(input));
            } catch (Throwable e) {
                Throwable cancellation = cancellationIn(e, fiber);
                if (cancellation != null) throw Errors.rethrow(cancellation);
                if (execution.isOver || e instanceof Errors.BranchCancelled) throw e;
                if (!isUpdate && failure == null) failure = e;
                if (!execution.isReplaying && (!isUpdate || fiber.isBug(e))) {
                    Log.failure("the handler of " + this + " in workflow '" + execution.workflowId + "' failed", e);
                }
                throw e;
            }
        }

        /** Decoding may wait for a record of the message's defaults, and later messages must not overtake it. */
        private T decodeInOrder(Fiber fiber, byte[] message) {
            starting.add(fiber);
            Outcome<T> input =
                    Outcome.of(() -> Input.decodeReceived(fiber, message, type, isUpdate ? "update" : "message", name));
            fiber.checkLive();
            while (starting.peek() != fiber) fiber.suspend();
            starting.remove();
            if (!starting.isEmpty()) starting.peek().wake();
            return input.get();
        }

        @Override
        public String toString() {
            return (isUpdate ? "update '" : "signal '") + name + "'";
        }
    }
}
