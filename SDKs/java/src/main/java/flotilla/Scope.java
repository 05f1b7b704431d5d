package flotilla;

import java.util.LinkedHashSet;
import java.util.Set;

/** An open part of a workflow function that the library cancels as a whole. */
final class Scope {
    final int number;
    /** The branches that were forked in it and have not ended. */
    final Set<Branch<?>> branches = new LinkedHashSet<>();
    Fiber fiber;
    boolean isAbandoned;

    Scope(int number) {
        this.number = number;
    }

    void abandon() {
        isAbandoned = true;
        if (fiber != null && fiber.isJoining) fiber.wake();
    }
}
