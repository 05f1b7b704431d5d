package flotilla;

import java.util.Objects;

/** The code of a step or an undo step, for as long as the library may ask for an attempt. */
record Step(String name, StepFunction<?> function, Retry retry) {
    static StepFunction<Void> function(StepAction action) {
        Objects.requireNonNull(action, "code");
        return step -> {
            action.run(step);
            return null;
        };
    }

    void attempt(Execution execution, Work work) {
        work.start(execution.stepThreads(), () -> work.run(
                () -> execution.host.values.encode(function.run(new StepContext(execution, work))),
                retry == null ? error -> true : retry.isRetryable,
                "step '" + name + "' of workflow '" + execution.workflowId + "'"));
    }
}
