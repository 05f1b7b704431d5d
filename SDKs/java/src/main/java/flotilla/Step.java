package flotilla;

import java.util.Objects;

/** The code of a step or an undo step, for as long as the library may ask for an attempt. */
record Step(String name, StepFunction<?> function, Retry retry, boolean isAtMostOnce, TypeRef<?> type, Database database) {
    static StepFunction<Void> function(StepAction action) {
        DroppedFutures.warnOf(Objects.requireNonNull(action, "code"));
        return step -> {
            action.run(step);
            return null;
        };
    }

    /** Makes the call, and returns its reply. */
    Frame call(Fiber fiber, StepOptions options) {
        Execution execution = fiber.execution;
        int number = fiber.send(options.frame(name, execution.host.values));
        execution.steps.put(number, this);
        Frame reply = fiber.next();
        execution.steps.remove(number);
        return reply;
    }

    /** Returns whether the step got the run's cancellation before its start, and has not asked for that. */
    boolean wasSkipped(Frame reply) {
        if (reply.kind == Wire.VALUE || !reply.has(Wire.FLAG_HEARD)) return false;
        Json error = Json.wrap(reply.payload);
        return ErrorCode.parse(error.get("code").asText()) == ErrorCode.CANCELLED
                && !error.get("hasAlreadyRun").isTrue() && (retry == null || !retry.json.get("cancelWithRun").isTrue());
    }

    void attempt(Execution execution, Work work) {
        work.isAtMostOnce = isAtMostOnce;
        if (database != null) work.isSettling = work.frame.has(Wire.FLAG_MAY_BE_DUPLICATE);
        work.start(execution.stepThreads, () -> work.run(
                () -> {
                    Thread.currentThread().setContextClassLoader(execution.loader);
                    var context = new StepContext(execution, work);
                    return execution.host.interceptors.isEmpty() ? run(context, work) : intercept(context, work);
                },
                retry, "step '" + name + "' of workflow '" + execution.workflowId + "'"));
    }

    private byte[] intercept(StepContext context, Work work) throws Exception {
        boolean[] hasBegun = {false};
        try {
            return work.host.interceptors.around(InterceptedCall.Kind.STEP, name, context.execution, context.headers(), () -> {
                hasBegun[0] = true;
                return run(context, work);
            });
        } catch (Throwable e) {
            if (database == null || hasBegun[0] || !context.mayBeDuplicate()) throw e;
            byte[] stored = new SqlAttempt<>(database, context, name, type, null).earlierResult();
            if (stored == null) throw e;
            Log.failure("step '" + name + "' has committed, so it succeeds although an interceptor refuses it", e);
            return stored;
        }
    }

    private byte[] run(StepContext context, Work work) throws Exception {
        context.values.warnOf(type, "the result of step", name);
        Values.Result result = context.values.ofStep(function.run(context), type, name);
        if (!result.isExact()) work.resultFlags = Wire.FLAG_INEXACT;
        return result.json();
    }
}
