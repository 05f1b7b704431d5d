package flotilla;

import java.util.Objects;

/**
 * A message to a run. It is buffered until the workflow function receives it.
 *
 * @param <T> the type of its value
 */
public final class Signal<T> {
    final String name;
    final TypeRef<T> value;

    private Signal(String name, TypeRef<T> value) {
        this.name = Objects.requireNonNull(name, "name");
        this.value = Objects.requireNonNull(value, "value");
        Check.that(value.type() != Void.class, "a signal needs a value; use Boolean.class or Json.class");
    }

    /** Declares one. Null is a valid value only for {@code Json.class}. */
    public static <T> Signal<T> of(String name, Class<T> value) {
        return of(name, TypeRef.of(value));
    }

    /** Declares one with generic types. */
    public static <T> Signal<T> of(String name, TypeRef<T> value) {
        return new Signal<>(name, value);
    }

    /** Returns its name. */
    public String name() {
        return name;
    }
}
