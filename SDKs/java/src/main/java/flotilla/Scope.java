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
    /** Whether it encloses a call of continueAsNew, so that its further calls are cleanup. */
    boolean isContinuing;

    Scope(int number) {
        this.number = number;
    }

    void abandon() {
        isAbandoned = true;
        if (fiber != null && fiber.isJoining) fiber.wake();
    }
}
