package flotilla;

import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.util.Arrays;
import java.util.Map;

/** Restores what the function of a registered exception cannot: a subclass, fields and the message. No constructor runs. */
final class Subclasses {
    private Subclasses() {}

    /**
     * Returns a copy of a restored base, with the class, the fields and the message that a value records. Returns the
     * base if this process may not set its fields.
     */
    static RuntimeException extend(RuntimeException base, Class<?> registered, Json value, Values values) {
        Class<?> type = named(value.get("$class").asText(), registered, base.getClass());
        Json message = value.get("$message");
        Map<String, Json> corrected = value.get("$baseFields").members();
        Json fields = type.getName().equals(value.get("$class").asText()) ? value.get("$fields") : Json.NULL;
        Json hints = value.get("$hints");
        if (type == base.getClass() && message.isNull() && corrected.isEmpty() && fields.isNull() && hints.isNull()) return base;
        try {
            RuntimeException error = blank(type, message.isNull() ? storedMessage(base) : message.get("text").asText());
            for (Field field : Fields.of(type == base.getClass() ? type : registered, RuntimeException.class)) {
                if (!field.trySetAccessible()) return inPlaceOf(type, base, values);
                Json json = corrected.get(Fields.key(field));
                field.set(error, json == null ? field.get(base) : values.result(json, TypeRef.ofType(field.getGenericType())));
            }
            for (Field field : Fields.of(type, registered)) {
                if (!field.trySetAccessible()) return inPlaceOf(type, base, values);
                Json json = fields.get(Fields.key(field));
                if (json.isNull() && !hints.get(Fields.key(field)).isTrue()) continue;
                field.set(error, values.result(json, TypeRef.ofType(field.getGenericType())));
            }
            setConstants(error, hints, values);
            if (base.getCause() != null && error.getCause() == null) error.initCause(base.getCause());
            return error;
        } catch (ReflectiveOperationException e) {
            return base;
        }
    }

    private static void setConstants(RuntimeException error, Json hints, Values values) throws IllegalAccessException {
        for (Field field : Fields.of(error.getClass(), RuntimeException.class)) {
            Json hint = hints.get(Fields.key(field));
            String name = hint.get("enum").asText();
            if (name == null || !field.trySetAccessible()) continue;
            Class<?> type = named(name, field.getType(), Object.class);
            if (!type.isEnum()) {
                values.warnOnce(error.getClass().getName() + " comes back without its field " + field.getName()
                        + ", since this process has no enum " + name + " that fits it");
                continue;
            }
            String constant = hint.get("name").asText();
            field.set(error, Arrays.stream(type.getEnumConstants()).filter(one -> ((Enum<?>) one).name().equals(constant))
                    .findAny().orElseThrow(() -> new IllegalArgumentException(name + " has no constant " + constant)));
        }
    }

    /** Gives an exception its cause. A cause can be set only once, so this copies an exception that already has one. */
    static Throwable withCause(Throwable error, Throwable cause, Values values) {
        try {
            return error.initCause(cause);
        } catch (RuntimeException alreadySet) {
            try {
                RuntimeException copy = blank(error.getClass(), storedMessage(error));
                for (Field field : Fields.of(error.getClass(), RuntimeException.class)) {
                    field.setAccessible(true);
                    field.set(copy, field.get(error));
                }
                if (copy.initCause(cause).getCause() == cause) return copy;
            } catch (ReflectiveOperationException | RuntimeException e) {
                // Its fields are inaccessible, or its getCause expects another class.
            }
        }
        values.warnOnce("cannot restore the cause of a " + error.getClass().getName() + "; let its function set none");
        return error;
    }

    private static RuntimeException inPlaceOf(Class<?> type, RuntimeException base, Values values) {
        values.warnOnce(type.getName() + " comes back as a plain " + base.getClass().getName()
                + ", since its fields are not accessible; register it with a data class");
        return base;
    }

    private static Class<?> named(String name, Class<?> registered, Class<?> fallback) {
        if (name == null) return fallback;
        try {
            // The name is from a record, so the class must not be initialized before it is known to be a subclass.
            ClassLoader loader = registered.getClassLoader();
            Class<?> type = Class.forName(
                    name, false, loader == null ? Thread.currentThread().getContextClassLoader() : loader);
            return registered.isAssignableFrom(type) ? type : fallback;
        } catch (ClassNotFoundException e) {
            return fallback;
        }
    }

    /** Returns the message without what the user's overrides of getMessage add to it. */
    static String storedMessage(Throwable error) {
        Class<?> type = error.getClass();
        while (!RoundTrip.isOfJdk(type.getSuperclass())) type = type.getSuperclass();
        try {
            return (String) MethodHandles.privateLookupIn(type, MethodHandles.lookup())
                    .findSpecial(type.getSuperclass(), "getMessage", MethodType.methodType(String.class), type).invoke(error);
        } catch (Throwable e) {
            // Its module is closed.
            return error.getMessage();
        }
    }

    /** Uses the JDK's support for serialization libraries, which javac warns about if it is named in code. */
    private static RuntimeException blank(Class<?> type, String message) throws ReflectiveOperationException {
        Class<?> factory = Class.forName("sun.reflect.ReflectionFactory");
        var constructor = (Constructor<?>) factory
                .getMethod("newConstructorForSerialization", Class.class, Constructor.class)
                .invoke(factory.getMethod("getReflectionFactory").invoke(null), type,
                        RuntimeException.class.getConstructor(String.class));
        return (RuntimeException) constructor.newInstance(message);
    }
}
