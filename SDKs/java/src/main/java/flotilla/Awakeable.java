package flotilla;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;

/**
 * A wait that another system completes with a token.
 *
 * @param <T> the type of its value
 */
public final class Awakeable<T> {
    private final WorkflowContext context;
    private final String name;
    private final TypeRef<T> type;
    private final Json origin;
    private final String token;

    Awakeable(WorkflowContext context, String name, TypeRef<T> type, Frame reply) {
        this.context = context;
        this.name = name;
        this.type = type;
        origin = Json.object("of", reply.call);
        token = Json.wrap(reply.payload).asText();
    }

    /** Returns the token for {@link Client#resolve}. Hand it out in a step. */
    public String token() {
        return token;
    }

    /** Waits for the value. Throws a {@link FlotillaException} with {@code REJECTED} or {@code TIMED_OUT}. */
    public T value() {
        return context.message(new Frame(Wire.AWAIT), origin, type, name).orElseThrow();
    }

    /** Waits for the value. Returns nothing if the timeout expires first, and the token then stays valid. */
    public Optional<T> value(Duration timeout) {
        Objects.requireNonNull(timeout, "timeout");
        return context.message(new Frame(Wire.AWAIT), origin.with("timeout", timeout), type, name);
    }
}
