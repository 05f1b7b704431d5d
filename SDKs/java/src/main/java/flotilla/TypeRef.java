package flotilla;

import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.lang.reflect.TypeVariable;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Collectors;

/**
 * A type that may be generic. Write {@code TypeRef.listOf(Order.class)} or {@code new TypeRef<List<Set<Order>>>() {}}.
 *
 * @param <T> the type
 */
public class TypeRef<T> {
    private record Generic(Class<?> raw, List<Type> arguments) implements ParameterizedType {
        @Override
        public Type[] getActualTypeArguments() {
            return arguments.toArray(Type[]::new);
        }

        @Override
        public Type getRawType() {
            return raw;
        }

        @Override
        public Type getOwnerType() {
            return null;
        }

        @Override
        public String toString() {
            return arguments.stream().map(Type::getTypeName)
                    .collect(Collectors.joining(", ", raw.getName() + "<", ">"));
        }
    }

    static final TypeRef<Void> VOID = of(Void.class);

    private final Type type;

    /** Captures the type argument of an anonymous subclass. */
    protected TypeRef() {
        if (!(getClass().getGenericSuperclass() instanceof ParameterizedType generic)) {
            throw new FlotillaException(ErrorCode.INVALID_INPUT, "a TypeRef needs a type argument");
        }
        type = generic.getActualTypeArguments()[0];
        checkKnown(type);
    }

    private TypeRef(Type type) {
        this.type = Objects.requireNonNull(type, "type");
    }

    private static void checkKnown(Type type) {
        Check.that(!(type instanceof TypeVariable), "the type variable " + type + " is not known at run time");
        if (type instanceof ParameterizedType generic) {
            for (Type argument : generic.getActualTypeArguments()) checkKnown(argument);
        }
    }

    /** Returns the type of a class. */
    public static <T> TypeRef<T> of(Class<T> type) {
        return new TypeRef<>(type == void.class ? Void.class : type);
    }

    static TypeRef<?> ofType(Type type) {
        return new TypeRef<>(type);
    }

    /** Returns the type of a list. */
    public static <T> TypeRef<List<T>> listOf(Class<T> element) {
        return new TypeRef<>(new Generic(List.class, List.of(element)));
    }

    TypeRef<List<T>> inList() {
        return new TypeRef<>(new Generic(List.class, List.of(type)));
    }

    /** Returns the type of a map. */
    public static <K, V> TypeRef<Map<K, V>> mapOf(Class<K> key, Class<V> value) {
        return new TypeRef<>(new Generic(Map.class, List.of(key, value)));
    }

    /** Returns the reflected type. */
    public final Type type() {
        return type;
    }

    @Override
    public final String toString() {
        return type instanceof Class<?> plain ? plain.getSimpleName() : type.getTypeName();
    }
}
