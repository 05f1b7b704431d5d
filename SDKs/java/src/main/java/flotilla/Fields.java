package flotilla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.UUID;

/** Reads the fields of the user's objects. */
final class Fields {
    private Fields() {}

    /** Returns the instance fields of a class and its superclasses, up to but without one of them. */
    static List<Field> of(Class<?> type, Class<?> end) {
        List<Field> fields = new ArrayList<>();
        for (Class<?> owner = type; owner != null && owner != end; owner = owner.getSuperclass()) {
            for (Field field : owner.getDeclaredFields()) {
                if (!Modifier.isStatic(field.getModifiers()) && !field.isSynthetic()) fields.add(field);
            }
        }
        return fields;
    }

    /** Returns a field's name in a record. One that hides a field of a superclass also names its class. */
    static String key(Field field) {
        Class<?> owner = field.getDeclaringClass();
        boolean hides = of(owner.getSuperclass(), Object.class).stream().anyMatch(
                other -> other.getName().equals(field.getName()) && !RoundTrip.isOfJdk(other.getDeclaringClass()));
        return hides ? owner.getSimpleName() + "." + field.getName() : field.getName();
    }

    /** A substring may end in half a surrogate pair, which the engine cannot parse. */
    static Object wellFormed(Object value) {
        return value instanceof String text ? new String(text.getBytes(UTF_8), UTF_8) : value;
    }

    /** Returns the JSON of those fields whose types can encode and decode them. */
    static Json encodable(Object object, List<Field> fields, Values values) {
        Map<String, Json> members = new LinkedHashMap<>();
        for (Field field : fields) {
            String subject = "the field " + field.getDeclaringClass().getName() + "." + field.getName();
            try {
                if (Modifier.isTransient(field.getModifiers()) || !field.trySetAccessible()) continue;
                TypeRef<?> type = TypeRef.ofType(field.getGenericType());
                Json json = values.json(wellFormed(field.get(object)), type);
                if (!Storable.is(json)) {
                    values.warnOnce(subject + " is not recorded, because " + Storable.REASON);
                    continue;
                }
                values.warnIfChanged(field.get(object), values.result(json, type), subject);
                members.put(key(field), json);
            } catch (IllegalAccessException | FlotillaException e) {
                // A hint records this constant.
                if (object instanceof Throwable && valueOf(field, object) instanceof Enum) continue;
                values.warnOnce(subject + " is not recorded, because its type cannot encode or decode it;"
                        + " add a converter, or mark it as transient");
            }
        }
        return Json.of(members);
    }

    /**
     * Returns what the JSON of an exception's fields cannot say: the class and the name of an enum constant behind an
     * interface, or true for a subclass's value that is written as null, such as an empty Optional.
     */
    static Map<String, Object> hints(Throwable error, ExceptionType<?> type, Values values) {
        List<Field> fields = of(error.getClass(), type.hasData ? type.type : RuntimeException.class);
        Map<String, Json> recorded = encodable(error, fields, values).members();
        Map<String, Object> hints = new LinkedHashMap<>();
        for (Field field : fields) {
            Object value = valueOf(field, error);
            Json json = recorded.get(key(field));
            if (json == null && value instanceof Enum<?> constant) {
                hints.put(key(field), Json.object("enum", constant.getDeclaringClass().getName(), "name", constant.name()));
            } else if (json != null && json.isNull() && value != null && !field.getDeclaringClass().isAssignableFrom(type.type)) {
                hints.put(key(field), true);
            }
        }
        return hints;
    }

    private static Object valueOf(Field field, Object object) {
        try {
            return !Modifier.isTransient(field.getModifiers()) && field.trySetAccessible() ? field.get(object) : null;
        } catch (IllegalAccessException e) {
            return null;
        }
    }

    /** Returns an object's final scalar fields as text, also within records. Others may differ between replays. */
    static Map<String, Object> scalars(Object object) {
        Map<String, Object> found = new TreeMap<>();
        if (object.getClass().isSynthetic()) return found;
        for (Field field : of(object.getClass(), Object.class)) {
            if (Modifier.isTransient(field.getModifiers()) || RoundTrip.isOfJdk(field.getDeclaringClass())) continue;
            if (!Modifier.isFinal(field.getModifiers())) continue;
            try {
                Object value = field.trySetAccessible() ? field.get(object) : null;
                if (value instanceof Record) {
                    found.put(field.getName(), scalars(value));
                } else if (RoundTrip.isScalar(value) || value instanceof UUID) {
                    found.put(field.getName(), value instanceof Enum<?> constant ? constant.name() : value.toString());
                }
            } catch (IllegalAccessException e) {
                // The field is not compared.
            }
        }
        return found;
    }
}
