package flotilla;

import java.lang.reflect.Constructor;
import java.lang.reflect.Field;

/** Restores an exception whose class extends a registered one. Its constructors are unknown, so none of them runs. */
final class Subclasses {
    private Subclasses() {}

    /**
     * Returns an instance of the named subclass, with the fields of a restored base and its own recorded ones. Returns
     * the base if this process has no such subclass, or may not set its fields.
     */
    static RuntimeException extend(RuntimeException base, Class<?> registered, String name, Json fields, Values values) {
        try {
            // The name is from a record, so the class must not be initialized before it is known to be a subclass.
            ClassLoader loader = registered.getClassLoader();
            Class<?> type = Class.forName(
                    name, false, loader == null ? Thread.currentThread().getContextClassLoader() : loader);
            if (!registered.isAssignableFrom(type)) return base;
            RuntimeException error = blank(type, base.getMessage());
            for (Field field : Fields.of(registered, RuntimeException.class)) {
                if (!field.trySetAccessible()) return base;
                field.set(error, field.get(base));
            }
            for (Field field : Fields.of(type, registered)) {
                if (!field.trySetAccessible()) return base;
                Json json = fields.get(field.getName());
                if (!json.isNull()) field.set(error, values.result(json, TypeRef.ofType(field.getGenericType())));
            }
            return error;
        } catch (ReflectiveOperationException e) {
            return base;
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
