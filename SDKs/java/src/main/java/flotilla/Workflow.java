package flotilla;

import java.util.Objects;

/**
 * A durable function with a name and a version.
 *
 * @param <I> the type of its input; {@code Void} for none
 * @param <O> the type of its output; {@code Void} for none
 */
public final class Workflow<I, O> implements Definition {
    /**
     * A workflow function. It is replayed, so it must be deterministic: effects, clocks and random numbers belong in
     * steps.
     *
     * @param <I> the type of its input
     * @param <O> the type of its output
     */
    @FunctionalInterface
    public interface Code<I, O> {
        /** Runs the workflow. An exception fails the run. */
        O run(I input, WorkflowContext context) throws Exception;
    }

    final TypeRef<I> input;
    final TypeRef<O> output;
    final Code<I, O> function;
    final boolean isStrict;
    final boolean isPinned;
    private final String name;
    private final int version;

    private Workflow(String name, int version, TypeRef<I> input, TypeRef<O> output, Code<I, O> function,
            boolean isStrict, boolean isPinned) {
        this.name = Objects.requireNonNull(name, "name");
        this.version = Check.atLeast(1, version, "a version");
        this.input = Objects.requireNonNull(input, "input");
        this.output = Objects.requireNonNull(output, "output");
        this.function = function;
        this.isStrict = isStrict;
        this.isPinned = isPinned;
    }

    /** Defines a workflow. Versions start at 1, and a run keeps the version that it started with. */
    public static <I, O> Workflow<I, O> of(
            String name, int version, Class<I> input, Class<O> output, Code<I, O> function) {
        return of(name, version, TypeRef.of(input), TypeRef.of(output), function);
    }

    /** Defines a workflow with generic types. */
    public static <I, O> Workflow<I, O> of(
            String name, int version, TypeRef<I> input, TypeRef<O> output, Code<I, O> function) {
        return new Workflow<>(name, version, input, output, Objects.requireNonNull(function, "function"), false, false);
    }

    /** Declares a workflow that other processes run, in any language. You can start it, also as a child. */
    public static <I, O> Workflow<I, O> remote(String name, int version, Class<I> input, Class<O> output) {
        return remote(name, version, TypeRef.of(input), TypeRef.of(output));
    }

    /** Declares a workflow with generic types that other processes run. */
    public static <I, O> Workflow<I, O> remote(String name, int version, TypeRef<I> input, TypeRef<O> output) {
        return new Workflow<>(name, version, input, output, null, false, false);
    }

    /**
     * Returns a copy in strict mode, which pauses a run for two more reasons:
     *
     * <ul>
     *   <li>The code starts a new step, child or timer before the end of the run's history, and
     *       {@link WorkflowContext#patched} does not guard that call.
     *   <li>A {@code NullPointerException} or a {@code LinkageError} of the function's own code leaves the function or
     *       a compensating part.
     * </ul>
     */
    public Workflow<I, O> strict() {
        return new Workflow<>(name, version, input, output, function, true, isPinned);
    }

    /**
     * Returns a copy whose runs stay on the {@linkplain WorkflowWorker.Builder#build build} of the worker that started
     * them, so that a deploy cannot change them.
     */
    public Workflow<I, O> pinned() {
        return new Workflow<>(name, version, input, output, function, isStrict, true);
    }

    @Override
    public String name() {
        return name;
    }

    /** Returns the version. */
    public int version() {
        return version;
    }

    @Override
    public String toString() {
        return "workflow '" + name + "' version " + version;
    }
}
