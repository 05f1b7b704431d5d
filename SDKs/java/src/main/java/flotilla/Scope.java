package flotilla;

import java.util.LinkedHashSet;
import java.util.Set;

/** An open part of a workflow function that the library cancels as a whole. */
final class Scope {
    final int number;
    /** The branches that were forked in it and have not ended. */
    final Set<Branch<?>> branches = new LinkedHashSet<>();
    Fiber fiber;
    /** The scope around it, which may belong to another branch. */
    Scope outer;
    /** The call that its code waits for, or 0. */
    int awaitedCall;
    boolean isAbandoned;
    boolean isHandler;
    /** Whether it is a saga that is still open. */
    boolean isSaga;
    /** Whether it is a shield that is still open. */
    boolean isShield;
    /** Whether its code has thrown. */
    boolean isFailing;
    /** Whether it encloses a call of continueAsNew, so that its further calls are cleanup. */
    boolean isContinuing;

    Scope(int number) {
        this.number = number;
    }

    /** Returns the nearest open saga, or else the root. */
    Scope saga() {
        Scope scope = this;
        while (scope.outer != null && !scope.isSaga) scope = scope.outer;
        return scope;
    }

    /** Returns the handler that this is part of, or null. */
    Scope handler() {
        Scope scope = this;
        while (scope != null && !scope.isHandler) scope = scope.outer;
        return scope;
    }

    boolean isShielded() {
        Scope scope = this;
        while (scope != null && !scope.isShield) scope = scope.outer;
        return scope != null;
    }

    boolean contains(Scope inner) {
        while (inner != null && inner != this) inner = inner.outer;
        return inner == this;
    }

    void abandon() {
        isAbandoned = true;
        if (fiber != null && fiber.isJoining) fiber.wake();
    }
}
