package flotilla;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** Reads the errors of other languages, which have their fields at the top and their message only in the failure. */
final class ForeignErrors {
    private ForeignErrors() {}

    /**
     * Returns a value as Java records it for a type without a data class. What does not fit is left out with a warning,
     * because earlier versions ignored it.
     */
    static Json localized(Json value, String message, ExceptionType<?> type, Values values) {
        if (value.bytes()[0] != '{') {
            values.warnOnce(type.name() + " comes back without its value, which is not an object; register it with a data class");
        }
        Map<String, Json> members = new LinkedHashMap<>(value.members());
        members.putAll(value.get("$added").members());
        members.keySet().removeIf(name -> name.startsWith("$") || name.equals("message"));
        Json fields = value.get("$baseFields");
        for (String name : members.keySet()) {
            Field field = named(name, type.type);
            if (field != null && fits(members.get(name), field, values)) {
                fields = fields.with(Fields.key(field), members.get(name));
            } else if (name.equals("Message")) {
                message = members.get(name).asText();
            } else if (!name.equals("args") && !members.get(name).isNull()) {
                values.warnOnce(type.name() + " comes back without its member '" + name + "'; give it a field of that name and type");
            }
        }
        if (value.get("message").isNull() && message != null && !message.isEmpty()) value = value.with("message", message);
        return value.with("$base", type.name()).with("$baseFields", fields);
    }

    /** Go capitalizes the names of fields without tags. */
    private static Field named(String name, Class<?> type) {
        List<Field> alike = Fields.of(type, RuntimeException.class).stream()
                .filter(field -> field.getName().equalsIgnoreCase(name) && !Modifier.isTransient(field.getModifiers())).toList();
        return alike.stream().filter(field -> field.getName().equals(name)).findFirst().orElse(alike.isEmpty() ? null : alike.get(0));
    }

    private static boolean fits(Json json, Field field, Values values) {
        try {
            values.result(json, TypeRef.ofType(field.getGenericType()));
            return true;
        } catch (FlotillaException e) {
            return false;
        }
    }
}
