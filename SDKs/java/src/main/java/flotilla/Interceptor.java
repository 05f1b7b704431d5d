package flotilla;

/**
 * A hook around client calls, workflow functions, handlers and steps, for tracing, metrics or a tenant's context.
 *
 * <pre>{@code
 * Node.builder().interceptors(call -> {
 *     if (call.kind() != InterceptedCall.Kind.STEP) return null;
 *     MDC.put("tenant", call.headers().get("tenant"));
 *     return error -> MDC.remove("tenant");
 * })
 * }</pre>
 *
 * <p>It must be thread-safe. In workflow code it also runs in every replay, so it must not block there, and must refuse
 * the same calls each time. Branches have their own threads, which inherit no thread-local value.
 */
@FunctionalInterface
public interface Interceptor {
    /**
     * Runs before a call, on the thread that makes it or runs its code. An exception refuses the call, and becomes its
     * error.
     *
     * @return the code to run after the call, or null
     */
    Ending begin(InterceptedCall call) throws Exception;

    /** The second half of an interceptor. It cannot change the call's outcome, so its own exception is only logged. */
    @FunctionalInterface
    interface Ending {
        /**
         * Runs once after the call, on the thread of {@link Interceptor#begin}. For a client's call, it runs on the thread
         * that completes the future.
         *
         * @param error null if the call has succeeded, continues as new, or {@linkplain InterceptedCall#wasEvicted was evicted}
         */
        void end(Throwable error) throws Exception;
    }
}
