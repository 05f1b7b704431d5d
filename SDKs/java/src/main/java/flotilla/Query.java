package flotilla;

import java.util.Objects;

/**
 * A read-only question to an open or finished run.
 *
 * @param <I> the type of its input
 * @param <O> the type of its output
 */
public final class Query<I, O> {
    final String name;
    final TypeRef<I> input;
    final TypeRef<O> output;

    private Query(String name, TypeRef<I> input, TypeRef<O> output) {
        this.name = Objects.requireNonNull(name, "name");
        this.input = Objects.requireNonNull(input, "input");
        this.output = Objects.requireNonNull(output, "output");
    }

    /** Declares one. Use {@code Void.class} for no value. */
    public static <I, O> Query<I, O> of(String name, Class<I> input, Class<O> output) {
        return of(name, TypeRef.of(input), TypeRef.of(output));
    }

    /** Declares one with generic types. */
    public static <I, O> Query<I, O> of(String name, TypeRef<I> input, TypeRef<O> output) {
        return new Query<>(name, input, output);
    }

    /** Returns its name. */
    public String name() {
        return name;
    }
}
