package flotilla;

import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;

/**
 * State for each key, with methods that run one at a time for that key. Instances are immutable.
 *
 * @param <S> the type of the state
 */
public final class DurableObject<S> implements Definition {
    /**
     * The state during one call. Changes last only if the method returns.
     *
     * @param <S> the type of the state
     */
    public static final class State<S> {
        private S value;

        private State(S value) {
            this.value = value;
        }

        /** Returns the state. */
        public S get() {
            return value;
        }

        /** Replaces the state. */
        public void set(S state) {
            value = state;
        }
    }

    /**
     * The code of a method. It may run more than once for a call, so it must be short and have no other effects.
     *
     * @param <S> the type of the state
     * @param <I> the type of the input
     * @param <O> the type of the output
     */
    @FunctionalInterface
    public interface Handler<S, I, O> {
        /** Runs the method. An exception rejects the call. */
        O run(State<S> state, I input) throws Exception;
    }

    private record Bound<S, I, O>(ObjectMethod<I, O> method, Handler<S, I, O> handler) {
        Json run(State<S> state, Json input, Values values) throws Exception {
            Thread.currentThread().setContextClassLoader(handler.getClass().getClassLoader());
            O output = handler.run(state, values.decode(input.bytes(), method.input, ErrorCode.UNDECODABLE_INPUT));
            return values.checked(output, method.output, "the output of '" + method.name + "'");
        }
    }

    final TypeRef<S> type;
    private final String name;
    private final int version;
    private final S initial;
    private final Map<String, Bound<S, ?, ?>> methods;

    private DurableObject(String name, int version, TypeRef<S> type, S initial, Map<String, Bound<S, ?, ?>> methods) {
        this.name = Objects.requireNonNull(name, "name");
        this.version = Check.atLeast(1, version, "a version");
        this.type = type;
        this.initial = initial;
        this.methods = methods;
    }

    /** Defines an object without methods. That is enough to call one that other processes run. */
    public static <S> DurableObject<S> of(String name, int version, Class<S> type, S initial) {
        return of(name, version, TypeRef.of(type), initial);
    }

    /** Defines an object whose state has a generic type. */
    public static <S> DurableObject<S> of(String name, int version, TypeRef<S> type, S initial) {
        return new DurableObject<>(name, version, type, initial, Map.of());
    }

    /** Returns a copy that has another method. */
    public <I, O> DurableObject<S> on(ObjectMethod<I, O> method, Handler<S, I, O> handler) {
        Map<String, Bound<S, ?, ?>> more = new TreeMap<>(methods);
        Check.that(more.put(method.name, new Bound<>(method, handler)) == null, "two methods are named " + method.name);
        return new DurableObject<>(name, version, type, initial, more);
    }

    @Override
    public String name() {
        return name;
    }

    /** Returns the version. */
    public int version() {
        return version;
    }

    Json describe(Values values) {
        values.warnOf(type, "the state of object", name);
        return Json.object("name", name, "version", version, "methods", methods.keySet(), "checksState", true,
                "initial", values.checked(initial, type, "the initial state of '" + name + "'"));
    }

    Json invoke(String method, Json call, Values values) throws Exception {
        // The engine compares this with the recorded state.
        if (method.isEmpty()) return values.json(values.result(call, type), type);
        var state = new State<>(values.result(call.get("state"), type));
        Json output = methods.get(method).run(state, call.get("input"), values);
        return Json.object("state", values.ofState(state.get(), type), "output", output);
    }
}
