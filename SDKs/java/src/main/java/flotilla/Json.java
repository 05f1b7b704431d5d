package flotilla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Arrays;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;

/**
 * An immutable JSON value: a document of the HTTP API, or a value that passes through without the codec.
 *
 * <p>Two values are equal if their text is.
 */
public final class Json {
    /** The value {@code null}, which also stands for a missing member. */
    public static final Json NULL = new Json("null".getBytes(UTF_8));
    static final Json EMPTY = new Json("{}".getBytes(UTF_8));

    private final byte[] bytes;
    private volatile Map<String, Json> members;

    private Json(byte[] bytes) {
        this.bytes = bytes;
    }

    /** For valid JSON without surrounding space, or for nothing. */
    static Json wrap(byte[] bytes) {
        return bytes.length == 0 ? NULL : new Json(bytes);
    }

    static Json parse(byte[] bytes) {
        return new JsonReader(bytes).document();
    }

    /** Parses JSON text, or throws a {@link FlotillaException} with {@code INVALID_INPUT}. */
    public static Json parse(String text) {
        return parse(text.getBytes(UTF_8));
    }

    /**
     * Converts null, a string, a number, a boolean, a {@code Json}, or a map or a collection of these. Durations,
     * instants and enums become text as the HTTP API expects it.
     */
    public static Json of(Object value) {
        return value instanceof Json json ? json : new Json(JsonWriter.write(value));
    }

    /** Makes an object from names and values in turn, which are converted by {@link #of}. Null values are left out. */
    public static Json object(Object... namesAndValues) {
        Check.that(namesAndValues.length % 2 == 0, "an object needs a value for each name");
        Map<Object, Object> object = new LinkedHashMap<>();
        for (int i = 0; i < namesAndValues.length; i += 2) {
            if (namesAndValues[i + 1] != null) object.put(namesAndValues[i], namesAndValues[i + 1]);
        }
        return of(object);
    }

    /** Returns a copy of this object in which a member is set, or is removed if the value is null. */
    public Json with(String name, Object value) {
        Map<String, Object> object = new LinkedHashMap<>(members());
        if (value == null) object.remove(name); else object.put(name, value);
        return of(object);
    }

    /** Returns a member of this object, or {@link #NULL}. */
    public Json get(String name) {
        return members().getOrDefault(name, NULL);
    }

    /** Returns the members of this object in their order, or none if it is not an object. */
    public Map<String, Json> members() {
        if (bytes[0] != '{') return Map.of();
        if (members == null) members = Collections.unmodifiableMap(new JsonReader(bytes).members());
        return members;
    }

    /** Returns the elements of this array, or none if it is not an array. */
    public List<Json> elements() {
        return bytes[0] == '[' ? Collections.unmodifiableList(new JsonReader(bytes).elements()) : List.of();
    }

    /** Returns the content of a string, null for null, and the JSON text of any other value. */
    public String asText() {
        return bytes[0] == '"' ? new JsonReader(bytes).string() : isNull() ? null : toString();
    }

    /** Returns this integer, or throws {@link NumberFormatException}. */
    public long asLong() {
        return Long.parseLong(toString());
    }

    /** Returns this number, or throws {@link NumberFormatException}. */
    public double asDouble() {
        return Double.parseDouble(toString());
    }

    /** Returns whether this is {@code true}. */
    public boolean isTrue() {
        return bytes[0] == 't';
    }

    /** Returns whether this is {@code null}. */
    public boolean isNull() {
        return bytes[0] == 'n';
    }

    Map<String, String> strings() {
        Map<String, String> strings = new TreeMap<>();
        members().forEach((name, value) -> strings.put(name, value.asText()));
        return Collections.unmodifiableMap(strings);
    }

    byte[] bytes() {
        return bytes;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Json json && Arrays.equals(bytes, json.bytes);
    }

    @Override
    public int hashCode() {
        return Arrays.hashCode(bytes);
    }

    /** Returns the JSON text. */
    @Override
    public String toString() {
        return new String(bytes, UTF_8);
    }
}
