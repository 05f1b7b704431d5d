package flotilla;

import java.util.ArrayList;
import java.util.List;

/** Collects the undo steps of {@link WorkflowContext#compensating}. */
public final class Compensation {
    private final Execution execution;
    private final List<Integer> undos = new ArrayList<>();
    private Scope scope;

    private Compensation(Execution execution) {
        this.execution = execution;
    }

    static <T> T run(Fiber fiber, Part<Compensation, T> part) {
        var compensation = new Compensation(fiber.execution);
        try {
            return fiber.callScope(new Frame(Wire.COMPENSATING), () -> {
                compensation.scope = fiber.scope;
                fiber.scope.isSaga = true;
                return part.run(compensation);
            });
        } finally {
            compensation.undos.forEach(fiber.execution.steps::remove);
        }
    }

    /** Registers an undo step that is retried until it succeeds. Call this after the step that it compensates. */
    public void undo(String name, StepAction code) {
        undo(name, StepOptions.defaults(), code);
    }

    /** Registers an undo step with a retry policy. */
    public void undo(String name, Retry retry, StepAction code) {
        undo(name, StepOptions.defaults().retry(retry), code);
    }

    /** Registers an undo step with a key, a retry policy, or both. */
    public void undo(String name, StepOptions options, StepAction code) {
        Scope caller = execution.fiber().scope;
        Check.that(!options.isAtMostOnce, "an undo step cannot run at most once");
        Scope handler = caller.handler();
        if (!execution.scopes.containsKey(scope.number)) {
            if (!scope.isFailing && scope.contains(handler)) return;
            throw new FlotillaException(ErrorCode.WRONG_STATE, "undo was called after its compensating part had ended");
        }
        if (handler != null && !handler.contains(scope) && !scope.contains(handler)) {
            throw new FlotillaException(
                    ErrorCode.WRONG_STATE, "the saga would not wait for this handler; register the handler inside it");
        }
        var step = new Step(name, Step.function(code), options.retry, false, TypeRef.VOID, options.database);
        Frame frame = options.undoFrame(name, caller.number, execution.host.values).call(execution.reserve(1))
                .scope(scope.number);
        execution.send(frame);
        execution.steps.put(frame.call, step);
        undos.add(frame.call);
    }
}
