package flotilla;

import flotilla.RoundTrip.Difference;
import flotilla.RoundTrip.Severity;
import java.lang.System.Logger.Level;
import java.lang.reflect.Type;
import java.util.Arrays;
import java.util.GregorianCalendar;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** Applies the user's codec, and turns whatever it throws into a {@link FlotillaException}. */
final class Values {
    /** No retry can help a step whose result cannot be recorded. */
    static final class Unencodable extends FlotillaException {
        private static final long serialVersionUID = 1;

        Unencodable(ErrorCode code, String message, Throwable cause) {
            super(code, message, cause);
        }
    }

    /** A step's result. It is exact if decoding cannot lose members of its JSON. */
    record Result(byte[] json, boolean isExact) {}

    /** Missing from histories that were recorded before changed values were refused. */
    private static final String REFUSAL_PATCH = "flotilla.refuse-changed-values";
    /** Missing from histories whose maps have the items' sets in their own order. */
    private static final String SORTING_PATCH = "flotilla.sort-sets";
    /** Missing from histories whose checkpoints and streams lack the type names of elements. */
    private static final String NAMING_PATCH = "flotilla.name-elements";
    static final TypeRef<Object> ANY = TypeRef.of(Object.class);

    private final JsonCodec codec;
    /** Null for another codec, whose values are not compared. */
    private final JacksonCodec jackson;
    private final Set<Object> warnings = ConcurrentHashMap.newKeySet();
    private final Set<Object> inspected = ConcurrentHashMap.newKeySet();

    Values(JsonCodec codec) {
        this.codec = codec;
        jackson = codec instanceof JacksonCodec own ? own : null;
    }

    /** Returns the values for the members of exceptions. */
    Values inside(Errors errors) {
        try {
            return jackson == null ? this : new Values(new HeldErrors(errors, this).addedTo(jackson));
        } catch (IllegalStateException e) {
            // A subclass of ObjectMapper may refuse to be copied.
            return this;
        }
    }

    /** For a payload, which the library validates. */
    private byte[] encode(Object value, TypeRef<?> type) {
        byte[] json;
        try {
            json = value == null ? Json.NULL.bytes()
                    : value instanceof Json raw ? raw.bytes() : codec.encode(value, type.type());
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
        return json(value, ANY);
    }

    Json json(Object value, TypeRef<?> type) {
        byte[] json = encode(value, type);
        try {
            return Json.parse(json);
        } catch (FlotillaException e) {
            requireFinite(value, json);
            throw unencodable(value, e);
        }
    }

    /** Runs only after a failure, so that valid JSON is not parsed again. */
    private void requireFinite(Object value, byte[] json) {
        String problem = jackson == null ? null : jackson.nonFinite(json);
        if (problem != null) throw unencodable(value, new IllegalArgumentException(problem));
    }

    private static Unencodable unencodable(Object value, Throwable cause) {
        String message = "a " + value.getClass().getName() + " cannot be encoded as JSON: " + Errors.message(cause);
        return new Unencodable(ErrorCode.UNENCODABLE, message, cause);
    }

    /** Returns a value's JSON with a stable order of sets, and refuses one that its type would decode to another. */
    Json checked(Object value, TypeRef<?> type, String subject) {
        return checked(value, type, subject, null);
    }

    /** The same for what a client sends. */
    Json input(Object value, TypeRef<?> type, String name) {
        return checked(value, type, "the value for '" + name + "'");
    }

    /** Workflow code passes its branch, so that a run which was recorded with such a value keeps replaying. */
    Json checked(Object value, TypeRef<?> type, String subject, Fiber fiber) {
        Json json = json(value, type);
        if (isSimple(value, type)) return json;
        Difference difference = difference(value, type, json.bytes());
        if (difference.severity() == Severity.CHANGED && (fiber == null || fiber.patched(REFUSAL_PATCH))) {
            throw new Unencodable(ErrorCode.UNENCODABLE, difference.describe(subject), null);
        }
        if (difference.severity() == Severity.IGNORED
                || difference.exceeds(Severity.IGNORED) && difference.severity() != Severity.CHANGED && type.type() != Object.class) {
            warnOnce(difference, type, difference.describe(subject));
        }
        return sorted(value, type, json, new SortedSets.Pass(SortedSets.Kind.UNORDERED));
    }

    /** For a value whose type only its reader declares. Elements keep their type names. */
    Json undeclared(Object value, String name, Fiber fiber) {
        Json usual = checked(value, ANY, "the value for '" + name + "'", fiber);
        if (jackson == null || value == null || !RoundTrip.isOfJdk(value.getClass())) return usual;
        Type naming = jackson.namingType(List.of(value));
        if (naming == null || fiber != null && !fiber.patched(NAMING_PATCH)) return usual;
        TypeRef<?> type = TypeRef.ofType(naming);
        return sorted(value, type, json(value, type), new SortedSets.Pass(SortedSets.Kind.UNORDERED));
    }

    /** Also refuses a value that is null or does not decode, which the run would drop. */
    Json ofSignal(Object value, Signal<?> signal, Fiber fiber) {
        String subject = "the value for '" + signal.name + "'";
        Json json = checked(value, signal.value, subject, fiber);
        try {
            boolean mayBeDropped = value == null || jackson != null && !isSimple(value, signal.value);
            if (mayBeDropped && readBack(json, signal.value, subject) == null) {
                throw new Unencodable(ErrorCode.UNENCODABLE,
                        subject + " is null; declare the signal with Json or an Optional", null);
            }
        } catch (Unencodable e) {
            if (fiber == null || fiber.patched(REFUSAL_PATCH)) throw e;
        }
        return json;
    }

    /** Refuses a state that the object's next call could not read exactly. */
    Json ofState(Object value, TypeRef<?> type) {
        String subject = "the object's state";
        Json json = checked(value, type, subject);
        Difference difference = compare(value, readBack(json, type, subject));
        if (difference.severity() != Severity.UNREADABLE) return json;
        throw new Unencodable(ErrorCode.UNENCODABLE, difference.describe(subject), null);
    }

    private Object readBack(Json json, TypeRef<?> type, String subject) {
        try {
            return result(json, type);
        } catch (FlotillaException e) {
            throw new Unencodable(ErrorCode.UNENCODABLE, subject + " could not be read back: " + e.getMessage(), e);
        }
    }

    /** Only its declared type ever reads the result of a step. */
    Result ofStep(Object value, TypeRef<?> type, String name) {
        byte[] json = encode(value, type);
        if (isSimple(value, type)) return new Result(json, true);
        Object back;
        try {
            back = decode(json, type, ErrorCode.UNDECODABLE_RESULT);
        } catch (FlotillaException e) {
            requireFinite(value, json);
            if (jackson != null) report(RoundTrip.ofFailure(e.getCause()), type, name);
            return new Result(json, false);
        }
        byte[] again = encodeCopy(back, type);
        report(compare(value, back, json, again), type, name);
        return new Result(json, json[0] != '{' && json[0] != '[' || Arrays.equals(json, again));
    }

    /** Returns null if the copy has no JSON, as when a getter needs a transient field. */
    private byte[] encodeCopy(Object back, TypeRef<?> type) {
        try {
            return encode(back, type);
        } catch (FlotillaException e) {
            return null;
        }
    }

    private Difference compare(Object value, Object back, byte[] json, byte[] again) {
        Difference found = compare(value, back);
        if (jackson == null || found.severity() != Severity.NONE) return found;
        return jackson.roundTrip.betweenDocuments(json, again == null ? Json.NULL.bytes() : again);
    }

    private void report(Difference difference, TypeRef<?> type, String step) {
        if (difference.severity() == Severity.NONE) return;
        String text = difference.describe("the result of step '" + step + "'");
        if (difference.exceeds(Severity.DECLARED)) throw new Unencodable(ErrorCode.UNENCODABLE, text, null);
        warnOnce(difference, type, text);
    }

    private void warnOnce(Difference difference, TypeRef<?> type, String text) {
        if (warnings.add(List.of(type.type(), difference.text()))) Log.LOGGER.log(Level.WARNING, text);
    }

    void warnOnce(String text) {
        if (warnings.add(text)) Log.LOGGER.log(Level.WARNING, text);
    }

    /** For a part of an exception, where a refusal would hide the failure itself. */
    void warnIfChanged(Object value, Object back, String subject) {
        Difference difference = compare(value, back);
        if (difference.severity() == Severity.NONE || !warnings.add(subject)) return;
        Log.LOGGER.log(Level.WARNING, difference.describe(subject));
    }

    private static boolean isSimple(Object value, TypeRef<?> type) {
        return value == null || value instanceof Json || value.getClass() == type.type()
                && (value instanceof String || value instanceof Integer || value instanceof Long
                        || value instanceof Boolean);
    }

    private Difference difference(Object value, TypeRef<?> type, byte[] json) {
        if (jackson == null) return Difference.NONE;
        try {
            // Without a declared type, the reader probably names the value's own class.
            boolean isOwn = type.type() == Object.class
                    && (value instanceof GregorianCalendar || !RoundTrip.isOfJdk(value.getClass()));
            TypeRef<?> read = isOwn ? TypeRef.ofType(value.getClass()) : type;
            Object back = decode(json, read, ErrorCode.UNDECODABLE_RESULT);
            Difference found = compare(value, back, json, encodeCopy(back, type));
            // A class that cannot read all that it writes is meant for another reader.
            boolean isWriteOnly = isOwn && found.severity() == Severity.CHANGED
                    && !Arrays.equals(json, json(back, type).bytes());
            return isWriteOnly ? new Difference(Severity.IGNORED, found.path(), found.text()) : found;
        } catch (FlotillaException e) {
            return Difference.NONE;
        }
    }

    Difference compare(Object value, Object back) {
        try {
            return jackson == null ? Difference.NONE : jackson.roundTrip.between(value, back);
        } catch (RuntimeException | StackOverflowError e) {
            // The user's `equals` or iterator has failed, which says nothing about the JSON.
            return Difference.NONE;
        }
    }

    /** Logs once that values of a type may be refused. A step has had its effect by the time of a refusal. */
    void warnOf(TypeRef<?> type, String kind, String name) {
        if (jackson == null || inspected.contains(type.type()) || !inspected.add(type.type())) return;
        String hazard = jackson.hazard(type.type());
        if (hazard == null) return;
        Log.LOGGER.log(Level.WARNING, kind + " '" + name + "' has " + hazard);
    }

    @SuppressWarnings("unchecked")
    <T> T decode(byte[] json, TypeRef<T> type, ErrorCode code) {
        if (type.type() == Void.class) return null;
        if (type.type() == Json.class) return (T) Json.wrap(json);
        try {
            byte[] document = json.length == 0 ? Json.NULL.bytes() : json;
            if (jackson == null) return (T) codec.decode(document, type.type());
            return (T) jackson.decode(document, type.type(), misreading -> warnOnce("the type " + type + " reads " + misreading));
        } catch (Throwable e) {
            throw new FlotillaException(code, "the value is not a " + type + ": " + Errors.message(e), e);
        }
    }

    /** For the key of a step. Recorded keys depend on the order of the sets that have a stable one. */
    Json key(Object value) {
        return sorted(value, ANY, json(value), new SortedSets.Pass(SortedSets.Kind.UNSTABLE));
    }

    /** For the items of a map, which every replay compares. Equal sets give the same JSON. */
    Json items(Object value, Fiber fiber) {
        var pass = new SortedSets.Pass(SortedSets.Kind.ALL);
        Json sorted = sorted(value, ANY, json(value), pass);
        return !pass.hasMetSet || fiber.patched(SORTING_PATCH) ? sorted : key(value);
    }

    /** The same for items that identify their branches. An element of a list would lack its type name. */
    List<Json> keys(List<?> items, Fiber fiber) {
        var pass = new SortedSets.Pass(SortedSets.Kind.ALL);
        List<Json> sorted = items.stream().map(item -> sorted(item, ANY, json(item), pass)).toList();
        return !pass.hasMetSet || fiber.patched(SORTING_PATCH) ? sorted : items.stream().map(this::key).toList();
    }

    /** Returns whether JSON holds a value, apart from the order of its sets. */
    boolean holds(Json json, Object value, TypeRef<?> type) {
        var pass = new SortedSets.Pass(SortedSets.Kind.ALL);
        sorted(value, type, json(value, type), pass);
        try {
            Object other = result(json, type);
            return pass.hasMetSet && !jackson.roundTrip.between(value, other).exceeds(Severity.IGNORED)
                    && !jackson.roundTrip.between(other, value).exceeds(Severity.IGNORED);
        } catch (RuntimeException e) {
            return false;
        }
    }

    private Json sorted(Object value, TypeRef<?> type, Json usual, SortedSets.Pass pass) {
        return jackson == null ? usual : jackson.withSortedSets(value, type.type(), usual, pass);
    }

    <T> T result(Json json, TypeRef<T> type) {
        return decode(json.bytes(), type, ErrorCode.UNDECODABLE_RESULT);
    }

    /** Returns the frame that has the engine compare a recorded value with its decoded copy, or null if they are equal. */
    Frame comparison(String subject, String name, byte[] json, Object value, TypeRef<?> type) {
        if (value == null || value instanceof Json || json.length == 0 || json[0] != '{' && json[0] != '[') return null;
        try {
            Json decoded = json(value, type);
            return decoded.equals(Json.wrap(json)) ? null : new Frame(Wire.MISMATCH, name).options("compare", subject)
                    .payload(Json.of(List.of(Json.wrap(json), decoded)).bytes());
        } catch (Unencodable e) {
            // An input class need not be encodable.
            return null;
        }
    }
}
