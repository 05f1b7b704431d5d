package flotilla;

import java.time.Duration;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;

/** A wait for a function of the workflow's variables. */
final class Condition {
    private Condition() {}

    /** Returns the recorded value, or nothing after the timeout. */
    static byte[] await(Fiber fiber, String name, Duration timeout, Supplier<?> condition) {
        Execution execution = fiber.execution;
        int number = fiber.send(new Frame(Wire.CONDITION, name).options("timeout", timeout));
        var failure = new AtomicReference<Throwable>();
        execution.conditions.put(number, () -> {
            try {
                Object value = condition.get();
                if (value == null) return null;
                return new Frame(Wire.FOUND).call(number).payload(execution.host.values.json(value).bytes());
            } catch (Throwable e) {
                // Another branch may be evaluating it. The exception belongs to the one that waits.
                failure.set(e);
                return new Frame(Wire.CANCEL).call(number);
            }
        });
        Frame reply = fiber.next();
        if (reply.kind != Wire.VALUE && failure.get() != null) throw Errors.rethrow(failure.get());
        return fiber.value(reply).payload;
    }
}
