package flotilla;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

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

    /** Returns the JSON of those fields whose types can encode and decode them. */
    static Json encodable(Object object, List<Field> fields, Values values) {
        Map<String, Json> members = new LinkedHashMap<>();
        for (Field field : fields) {
            try {
                if (Modifier.isTransient(field.getModifiers()) || !field.trySetAccessible()) continue;
                TypeRef<?> type = TypeRef.ofType(field.getGenericType());
                Json json = values.json(field.get(object), type);
                values.result(json, type);
                members.put(field.getName(), json);
            } catch (IllegalAccessException | FlotillaException e) {
                // The field is dropped.
            }
        }
        return Json.of(members);
    }
}
