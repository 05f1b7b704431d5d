package flotilla;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import java.io.IOException;
import java.sql.SQLException;

/** Keeps the state and the vendor code of an SQLException, which is checked and so cannot be registered. */
@SuppressWarnings("serial")
final class SqlErrors {
    static final String NAME = "java.sql.SQLException";
    /** A runtime from jlink may lack the module. */
    private static final Module JDBC = ModuleLayer.boot().findModule("java.sql").orElse(null);

    private SqlErrors() {}

    /** Returns null for any other exception. A driver's class counts as its JDBC superclass, which every reader has. */
    static Json value(Throwable error) {
        if (JDBC == null || !SQLException.class.isInstance(error)) return null;
        Class<?> type = error.getClass();
        while (type.getModule() != JDBC) type = type.getSuperclass();
        return Json.object("$base", NAME, "class", type.getName(), "message", Errors.message(error),
                "state", ((SQLException) error).getSQLState(), "vendorCode", ((SQLException) error).getErrorCode());
    }

    /** Returns null for the value of any other exception. */
    static Throwable restore(Json value) {
        if (JDBC == null || !NAME.equals(value.get("$base").asText())) return null;
        return create(Class.forName(JDBC, String.valueOf(value.get("class").asText())),
                value.get("message").asText(), value.get("state").asText(), (int) value.get("vendorCode").asLong());
    }

    private static Throwable create(Class<?> type, String message, String state, int code) {
        for (; type != null; type = type.getSuperclass()) {
            try {
                return (Throwable) type.getConstructor(String.class, String.class, int.class).newInstance(message, state, code);
            } catch (ReflectiveOperationException e) {
                // A BatchUpdateException, for example, needs more arguments.
            }
        }
        return null;
    }

    /** Jackson writes the state and the code, but passes only the message to the constructor. */
    static final class Readers extends BeanDeserializerModifier {
        @Override
        public JsonDeserializer<?> modifyDeserializer(
                DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> reader) {
            return bean.getBeanClass().getModule() == JDBC && bean.getType().isThrowable() ? new Reader(reader) : reader;
        }
    }

    private static final class Reader extends DelegatingDeserializer {
        Reader(JsonDeserializer<?> plain) {
            super(plain);
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> plain) {
            return new Reader(plain);
        }

        @Override
        public Object deserialize(JsonParser in, DeserializationContext context) throws IOException {
            JsonNode tree = context.readTree(in);
            JsonParser again = tree.traverse(in.getCodec());
            again.nextToken();
            var plain = (SQLException) super.deserialize(again, context);
            var error = (SQLException) create(
                    plain.getClass(), plain.getMessage(), tree.path("sqlstate").textValue(), tree.path("errorCode").intValue());
            if (error.getClass() != plain.getClass()) return plain;
            error.initCause(plain.getCause()).setStackTrace(plain.getStackTrace());
            error.setNextException(plain.getNextException());
            for (Throwable suppressed : plain.getSuppressed()) error.addSuppressed(suppressed);
            return error;
        }
    }
}
