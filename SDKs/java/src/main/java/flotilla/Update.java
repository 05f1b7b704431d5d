package flotilla;

import java.util.Objects;

/**
 * A message to a run that the workflow function answers.
 *
 * @param <I> the type of its input
 * @param <O> the type of its output
 */
public final class Update<I, O> {
    final String name;
    final TypeRef<I> input;
    final TypeRef<O> output;

    private Update(String name, TypeRef<I> input, TypeRef<O> output) {
        this.name = Objects.requireNonNull(name, "name");
        this.input = Objects.requireNonNull(input, "input");
        this.output = Objects.requireNonNull(output, "output");
    }

    /** Declares one. Use {@code Void.class} for no value. */
    public static <I, O> Update<I, O> of(String name, Class<I> input, Class<O> output) {
        return of(name, TypeRef.of(input), TypeRef.of(output));
    }

    /** Declares one with generic types. */
    public static <I, O> Update<I, O> of(String name, TypeRef<I> input, TypeRef<O> output) {
        return new Update<>(name, input, output);
    }

    /** Returns its name. */
    public String name() {
        return name;
    }
}
