package flotilla;

import java.util.Arrays;

/** Applies the user's codec, and turns whatever it throws into a {@link FlotillaException}. */
final class Values {
    /** No retry can help a step whose result cannot be recorded. */
    static final class Unencodable extends FlotillaException {
        private static final long serialVersionUID = 1;

        Unencodable(ErrorCode code, String message, Throwable cause) {
            super(code, message, cause);
        }
    }

    private final JsonCodec codec;

    Values(JsonCodec codec) {
        this.codec = codec;
    }

    /** For a payload, which the library validates. */
    byte[] encode(Object value) {
        byte[] json;
        try {
            json = value == null ? Json.NULL.bytes() : value instanceof Json raw ? raw.bytes() : codec.encode(value);
        } catch (Throwable e) {
            throw unencodable(value, e);
        }
        if (json == null) throw unencodable(value, new NullPointerException("the codec returned null"));
        if (json.length > Frame.SIZE_MAX / 2) {
            throw new Unencodable(ErrorCode.RESULT_TOO_LARGE, "a value has " + json.length + " bytes of JSON", null);
        }
        return json;
    }

    /** For a part of a larger document. */
    Json json(Object value) {
        byte[] json = encode(value);
        try {
            return Json.parse(json);
        } catch (FlotillaException e) {
            throw unencodable(value, e);
        }
    }

    private static Unencodable unencodable(Object value, Throwable cause) {
        String message = "a " + value.getClass().getName() + " cannot be encoded as JSON: " + Errors.message(cause);
        return new Unencodable(ErrorCode.UNENCODABLE, message, cause);
    }

    @SuppressWarnings("unchecked")
    <T> T decode(byte[] json, TypeRef<T> type, ErrorCode code) {
        if (type.type() == Void.class) return null;
        if (type.type() == Json.class) return (T) Json.wrap(json);
        try {
            return (T) codec.decode(json.length == 0 ? Json.NULL.bytes() : json, type.type());
        } catch (Throwable e) {
            throw new FlotillaException(code, "the value is not a " + type + ": " + Errors.message(e), e);
        }
    }

    /** Returns whether decoding JSON cannot lose members, as it does for a subclass of the type. */
    boolean isExact(byte[] json, TypeRef<?> type) {
        if (json.length == 0 || json[0] != '{' && json[0] != '[') return true;
        try {
            return Arrays.equals(json, encode(decode(json, type, ErrorCode.UNDECODABLE_RESULT)));
        } catch (FlotillaException e) {
            return false;
        }
    }

    /** For keys, items and arguments, which every replay compares. */
    Json stableJson(Object value) {
        Json json = json(value);
        return codec instanceof JacksonCodec jackson ? jackson.withSortedSets(value, json) : json;
    }

    <T> T result(Json json, TypeRef<T> type) {
        return decode(json.bytes(), type, ErrorCode.UNDECODABLE_RESULT);
    }
}
