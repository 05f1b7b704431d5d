package flotilla;

import flotilla.RoundTrip.Difference;
import flotilla.RoundTrip.Severity;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.Predicate;

/**
 * Decodes a run's input, and records the members that decoding fills in, so that every replay gets the same ones.
 *
 * <p>A constant default counts too. Nothing tells it from {@code LocalDate.now()}, and a deploy may change it.
 */
final class Input {
    private Input() {}

    static <I> I decode(Fiber fiber, byte[] json, TypeRef<I> type) {
        Values values = fiber.execution.host.values;
        I input = values.decode(json, type, ErrorCode.UNDECODABLE_INPUT);
        fiber.compare("input", "", json, input, type);
        Json completed = completed(Json.wrap(json), input, type, values);
        if (completed == null) return input;
        fiber.send(new Frame(Wire.FIX_INPUT).payload(completed.bytes()));
        Frame reply = fiber.next();
        // An input at the size limit has no room for its defaults, and must still run.
        boolean isTooLarge = reply.kind != Wire.VALUE
                && Errors.plain(Json.wrap(reply.payload)).code() == ErrorCode.RESULT_TOO_LARGE;
        return isTooLarge ? input : fiber.decode(fiber.value(reply).payload, type, "the input of", "workflow");
    }

    /** The same for a message, or a result of other code. */
    static <T> T decodeReceived(Fiber fiber, byte[] json, TypeRef<T> type, String kind, String name) {
        return withFixedDefaults(fiber, json, fiber.decode(json, type, kind, name), type, kind, name);
    }

    static <T> T withFixedDefaults(Fiber fiber, byte[] json, T value, TypeRef<T> type, String kind, String name) {
        Values values = fiber.execution.host.values;
        if (json.length == 0 || !isContainer(Json.wrap(json))) return value;
        String label = kind + " '" + name + "'";
        int occurrence = fiber.execution.decoded.merge(label, 1, Integer::sum) - 1;
        Json given = Json.wrap(json);
        Json completed = completed(given, value, type, values);
        // Messages are many, and a primitive that is left out needs no record.
        if (completed == null || addsOnlyZeros(given, completed)) return value;
        Json fixed = Json.wrap(fiber.call(
                new Frame(Wire.FIX_INPUT, label).options("occurrence", occurrence).payload(completed.bytes())).payload);
        // After a change of the code, the record may be that of another value. So the given members come first.
        return fiber.decode(merge(given, fixed, added -> true).bytes(), type, kind, name);
    }

    /** Returns the JSON with the members that were filled in, or null if there are none that a record could fix. */
    private static Json completed(Json given, Object input, TypeRef<?> type, Values values) {
        if (input instanceof Json || !isContainer(given)) return null;
        try {
            Json encoded = values.json(input, type);
            Set<String> names = new TreeSet<>();
            Json completed = merge(given, encoded, name -> {
                names.add(name);
                return true;
            });
            if (completed == given) return null;
            // A class may reorder its elements, or have getters without setters.
            Object back = values.result(completed, type);
            if (!values.json(back, type).equals(encoded)) return null;
            // A getter may mask or round a default. Such members are left out, one name at a time.
            Difference difference = values.compare(input, back);
            for (var rest = List.copyOf(names).iterator(); difference.severity() == Severity.CHANGED && rest.hasNext();) {
                String suspect = rest.next();
                Json fewer = merge(given, encoded, name -> names.contains(name) && !name.equals(suspect));
                back = values.result(fewer, type);
                Difference other = values.compare(input, back);
                if (other.equals(difference) || !values.json(back, type).equals(encoded)) continue;
                names.remove(suspect);
                completed = fewer;
                difference = other;
                rest = List.copyOf(names).iterator();
            }
            if (difference.severity() == Severity.CHANGED) values.warnOnce(difference.describe("a default of " + type));
            return completed == given ? null : completed;
        } catch (FlotillaException e) {
            // An input class need not be encodable.
            return null;
        }
    }

    /** Adds to the given JSON, which keeps members that the class does not write. Returns it if nothing is added. */
    private static Json merge(Json given, Json encoded, Predicate<String> adds) {
        if (given.isNull()) return isEmpty(encoded) ? given : encoded;
        if (!isContainer(given) || given.bytes()[0] != encoded.bytes()[0] || given.equals(encoded)) return given;
        boolean hasGrown = false;
        if (given.bytes()[0] == '{') {
            Map<String, Json> members = new LinkedHashMap<>(given.members());
            for (Map.Entry<String, Json> member : encoded.members().entrySet()) {
                Json before = given.get(member.getKey());
                Json after = merge(before, member.getValue(), adds);
                if (after != before && before.isNull() && !adds.test(member.getKey())) continue;
                if (after != before) members.put(member.getKey(), after);
                hasGrown |= after != before;
            }
            return hasGrown ? Json.of(members) : given;
        }
        List<Json> elements = new ArrayList<>(given.elements());
        List<Json> others = encoded.elements();
        if (elements.size() != others.size()) return given;
        for (int i = 0; i < elements.size(); i++) {
            Json after = merge(elements.get(i), others.get(i), adds);
            hasGrown |= elements.set(i, after) != after;
        }
        return hasGrown ? Json.of(elements) : given;
    }

    private static boolean addsOnlyZeros(Json given, Json completed) {
        if (given.isNull()) return List.of("null", "0", "0.0", "false").contains(completed.toString());
        List<Json> before = given.elements();
        List<Json> after = completed.elements();
        for (int i = 0; i < after.size(); i++) if (!addsOnlyZeros(before.get(i), after.get(i))) return false;
        return completed.members().entrySet().stream()
                .allMatch(member -> addsOnlyZeros(given.get(member.getKey()), member.getValue()));
    }

    private static boolean isContainer(Json json) {
        return json.bytes()[0] == '{' || json.bytes()[0] == '[';
    }

    private static boolean isEmpty(Json json) {
        return json.isNull() || isContainer(json) && json.members().isEmpty() && json.elements().isEmpty();
    }
}
