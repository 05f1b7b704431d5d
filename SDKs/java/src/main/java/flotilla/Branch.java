package flotilla;

import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;

/**
 * A concurrent part of a workflow function, made by {@link WorkflowContext#fork}.
 *
 * <p>A branch cannot outlive the function, branch or scope that forked it. When that ends, it cancels the branch and
 * waits for it. Its error is logged at once if nothing is waiting for it, or else when the function ends without
 * joining it.
 *
 * @param <T> the type of its result
 */
public final class Branch<T> {
    private final Execution execution;
    private final Scope parent;
    private final Callable<? extends T> code;
    private final int number;
    private final Set<Fiber> waiters = new LinkedHashSet<>();
    private boolean hasHeard;
    private Scope scope;
    private Outcome<T> outcome;
    private Frame reply;
    private boolean isResolved;
    private boolean isCancelled;
    private int endOrder;

    Branch(Fiber forker, Callable<? extends T> code) {
        this.code = Objects.requireNonNull(code);
        execution = forker.execution;
        parent = forker.scope;
        hasHeard = forker.hasHeard;
        number = forker.send(new Frame(Wire.BRANCH), this::receive);
        parent.branches.add(this);
    }

    private void receive(Frame event) {
        if (event.kind == Wire.ENTER) {
            scope = execution.scopes.get(number);
            new Fiber(execution, parent, hasHeard, fiber -> {
                outcome = fiber.runScope(number, code);
                hasHeard = fiber.hasHeard;
                if (isFailure(outcome.error())) noteFailure(outcome.error());
            }).wake();
        } else {
            reply = event;
            endOrder = ++execution.endedBranches;
            parent.branches.remove(this);
            waiters.forEach(Fiber::wake);
        }
    }

    /** A run may last for months after its handler of signals has died, so the warning cannot wait for its end. */
    private void noteFailure(Throwable error) {
        if (waiters.isEmpty() && !execution.isReplaying && !execution.isOver) {
            Log.failure("a branch of workflow '" + execution.workflowId + "' failed, and nobody has joined it yet", error);
        } else {
            execution.unjoined.put(this, error);
        }
    }

    private static boolean isFailure(Throwable error) {
        return error != null && Errors.chain(error).stream().noneMatch(link -> link instanceof Errors.BranchCancelled
                || link instanceof RunCancelledException || link instanceof Continuation);
    }

    /**
     * Waits for the branch, and returns its result. Its exception is rethrown unchanged, even if it is a checked one.
     *
     * @throws java.util.concurrent.CancellationException if the branch or the caller was cancelled
     */
    public T join() {
        Fiber fiber = execution.fiber();
        first(fiber, List.of(this));
        if (!isCancelled) fiber.hasHeard |= hasHeard;
        if (!isResolved && reply.kind != Wire.VALUE) outcome = new Outcome<>(null, fiber.error(reply, outcome));
        isResolved = true;
        execution.unjoined.remove(this);
        return outcome.get();
    }

    /**
     * Cancels the branch, without waiting for it. Its waits end with a {@code CancellationException}, and its running
     * steps are interrupted. It may still return a result.
     */
    public void cancel() {
        execution.fiber();
        requestCancellation();
    }

    /** Returns whether the branch has ended. Conditions and query handlers may call this too. */
    public boolean isDone() {
        return reply != null;
    }

    void requestCancellation() {
        if (isDone() || isCancelled) return;
        isCancelled = true;
        execution.send(new Frame(Wire.CANCEL).call(number));
    }

    void awaitEnd(Fiber fiber) {
        waiters.add(fiber);
        while (!isDone()) fiber.suspend();
        waiters.remove(fiber);
    }

    /** Waits until one of the branches has ended, and returns the one that ended first. */
    static <B extends Branch<?>> B first(Fiber fiber, List<B> branches) {
        Check.that(!branches.isEmpty(), "there must be at least one branch to wait for");
        for (Branch<?> branch : branches) {
            Check.that(branch.execution == fiber.execution, "the branch belongs to another run");
            Check.that(branch.scope == null || branch.isDone() || branch.scope.fiber != fiber,
                    "a branch cannot wait for itself");
        }
        while (true) {
            B first = null;
            boolean isOneEnding = false;
            boolean isOneContinuing = false;
            for (B candidate : branches) {
                Branch<?> branch = candidate;
                if (branch.isDone() && (first == null || branch.endOrder < ((Branch<?>) first).endOrder)) {
                    first = candidate;
                }
                isOneEnding |= branch.scope != null && branch.scope.isAbandoned;
                isOneContinuing |= branch.scope != null && branch.scope.isContinuing && !branch.isDone();
            }
            // The cleanup of a branch that continues as new comes before that of the branch that waits for it.
            if (first != null || !isOneContinuing) fiber.checkContinuation();
            if (first != null) return first;
            // A branch that is cancelled along with the caller ends soon, and may still return a result.
            if (fiber.scope.isAbandoned && !fiber.scope.isContinuing && !isOneEnding) {
                throw new Errors.BranchCancelled();
            }
            for (Branch<?> branch : branches) branch.waiters.add(fiber);
            fiber.isJoining = true;
            fiber.suspend();
            fiber.isJoining = false;
            for (Branch<?> branch : branches) branch.waiters.remove(fiber);
        }
    }
}
