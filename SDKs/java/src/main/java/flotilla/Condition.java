package flotilla;

import java.time.Duration;
import java.util.function.Supplier;

/** A wait for a function of the workflow's variables. */
final class Condition {
    private final Execution execution;
    private final int number;
    private final TypeRef<?> type;
    private final Supplier<?> function;
    /** The library has recorded a value, and asks whether the condition still holds. */
    private boolean isRechecking;
    private Throwable failure;

    private Condition(Execution execution, int number, TypeRef<?> type, Supplier<?> function) {
        this.execution = execution;
        this.number = number;
        this.type = type;
        this.function = function;
    }

    /** Returns the recorded value, or nothing after the timeout. */
    static byte[] await(Fiber fiber, String name, Duration timeout, TypeRef<?> type, Supplier<?> function) {
        int number = fiber.send(new Frame(Wire.CONDITION, name).options("timeout", timeout, "recheck", true));
        var condition = new Condition(fiber.execution, number, type, () -> fiber.execution.read(fiber.headers, function));
        Frame event;
        do {
            fiber.execution.conditions.put(number, condition::evaluate);
            event = fiber.next();
            condition.isRechecking = event.kind == Wire.CHECK;
        } while (condition.isRechecking);
        if (event.kind != Wire.VALUE && condition.failure != null) throw Errors.rethrow(condition.failure);
        return fiber.value(event).payload;
    }

    /** Runs at the end of a turn. Returns the frame that ends the wait, or null. */
    private Frame evaluate() {
        Frame end;
        try {
            Object value = function.get();
            if (value != null && isRechecking) return new Frame(Wire.CHECKED).call(number);
            Values values = execution.host.values;
            // A replay evaluates the conditions that an older SDK has recorded, and cannot ask for a patch here.
            end = value == null ? null : new Frame(Wire.FOUND).payload((execution.isReplaying
                    ? values.json(value, type) : values.checked(value, type, "the value of a condition")).bytes());
        } catch (Throwable e) {
            // Another branch may be evaluating it. The exception belongs to the one that waits.
            failure = e;
            end = new Frame(Wire.CANCEL);
        }
        if (isRechecking) execution.send(new Frame(Wire.CHECKED).call(number).text("it no longer holds"));
        isRechecking = false;
        return end == null ? null : end.call(number);
    }
}
