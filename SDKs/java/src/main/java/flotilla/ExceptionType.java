package flotilla;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import java.util.function.BiFunction;
import java.util.function.Function;

/**
 * Describes how to record an exception class, so that it comes back as itself. Add it to the node and to clients.
 *
 * <p>A step without a retry policy throws the restored exception. Elsewhere it is the cause of a
 * {@link FlotillaException}. So is one that another exception has as its cause. A subclass comes back as itself, with
 * its fields. A member that cannot be encoded comes back as null. If a recorded exception no longer decodes, its run is
 * paused.
 *
 * @param <E> the exception class
 */
public final class ExceptionType<E extends RuntimeException> implements Definition {
    final Class<E> type;
    /** Whether the user has chosen what to record. */
    final boolean hasData;
    private final String name;
    private final BiFunction<E, Values, Json> encoder;
    private final BiFunction<Json, Values, E> decoder;

    private ExceptionType(Class<E> type, String name, boolean hasData, BiFunction<E, Values, Json> encoder,
            BiFunction<Json, Values, E> decoder) {
        this.type = type;
        this.hasData = hasData;
        this.name = Objects.requireNonNull(name);
        this.encoder = encoder;
        this.decoder = decoder;
    }

    /** Describes an exception by its message and fields, as in {@code ExceptionType.of(Refused.class, Refused::new)}. */
    public static <E extends RuntimeException> ExceptionType<E> of(Class<E> type, Function<String, E> fromMessage) {
        return new ExceptionType<>(type, type.getSimpleName(), false,
                (error, values) -> Json.object("message", error.getMessage() == null ? null : Errors.message(error)),
                (json, values) -> fromMessage.apply(json.get("message").asText()));
    }

    /** Describes an exception with data, which is usually a record. */
    public static <E extends RuntimeException, D> ExceptionType<E> of(
            Class<E> type, Class<D> data, Function<E, D> toData, Function<D, E> fromData) {
        return new ExceptionType<>(type, type.getSimpleName(), true,
                (error, values) -> decodable(toData.apply(error), TypeRef.of(data), values),
                (json, values) -> fromData.apply(values.result(json, TypeRef.of(data))));
    }

    private static Json decodable(Object data, TypeRef<?> type, Values values) {
        try {
            Json json = storable(values.json(Fields.wellFormed(data), type), "the exception data " + type, values);
            values.warnIfChanged(data, values.result(json, type), "the exception data " + type);
            return json;
        } catch (FlotillaException e) {
            if (data == null) throw e;
            return Fields.encodable(data, Fields.of(data.getClass(), Object.class), values);
        }
    }

    private static Json storable(Json json, String subject, Values values) {
        if (Storable.is(json)) return json;
        values.warnOnce(subject + " is not fully recorded, because " + Storable.REASON);
        if (json.bytes()[0] != '{') return json.bytes()[0] == '[' ? Json.parse("[]") : Json.NULL;
        Map<String, Json> members = new LinkedHashMap<>(json.members());
        members.entrySet().removeIf(member -> !Storable.isText(member.getKey()) || !Storable.is(member.getValue()));
        return Json.of(members);
    }

    /** Returns a copy that is recorded under another name than the class's simple name. */
    public ExceptionType<E> named(String recordedName) {
        return new ExceptionType<>(type, recordedName, hasData, encoder, decoder);
    }

    @Override
    public String name() {
        return name;
    }

    Json encode(Throwable error, Values values) {
        return encoder.apply(type.cast(error), values);
    }

    E decode(Json json, Values values) {
        return decoder.apply(json, values);
    }
}
