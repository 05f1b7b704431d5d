package flotilla;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.jsontype.TypeSerializer;
import com.fasterxml.jackson.databind.module.SimpleModule;
import java.io.IOException;
import java.util.OptionalDouble;
import java.util.OptionalInt;
import java.util.OptionalLong;
import java.util.function.Function;

/** Converts {@code OptionalInt} and its kin. They are written as Jackson's beans, which recorded keys and items have. */
final class OptionalNumbers {
    private OptionalNumbers() {}

    static void addTo(SimpleModule module) {
        add(module, OptionalInt.class, OptionalInt.empty(), "asInt", int.class, OptionalInt::getAsInt, OptionalInt::of);
        add(module, OptionalLong.class, OptionalLong.empty(), "asLong", long.class, OptionalLong::getAsLong, OptionalLong::of);
        add(module, OptionalDouble.class, OptionalDouble.empty(), "asDouble", double.class,
                OptionalDouble::getAsDouble, OptionalDouble::of);
    }

    private static <T, N> void add(SimpleModule module, Class<T> type, T empty, String member, Class<N> number,
            Function<T, N> unwrap, Function<N, T> wrap) {
        module.addSerializer(type, new JsonSerializer<T>() {
            @Override
            public void serialize(T value, JsonGenerator out, SerializerProvider provider) throws IOException {
                out.writeStartObject();
                writeMembers(value, out, provider);
                out.writeEndObject();
            }

            @Override
            public void serializeWithType(T value, JsonGenerator out, SerializerProvider provider, TypeSerializer names)
                    throws IOException {
                var name = names.writeTypePrefix(out, names.typeId(value, JsonToken.START_OBJECT));
                writeMembers(value, out, provider);
                names.writeTypeSuffix(out, name);
            }

            private void writeMembers(T value, JsonGenerator out, SerializerProvider provider) throws IOException {
                boolean isEmpty = value.equals(empty);
                out.writeBooleanField("empty", isEmpty);
                out.writeBooleanField("present", !isEmpty);
                if (!isEmpty) provider.defaultSerializeField(member, unwrap.apply(value), out);
            }
        });
        module.addDeserializer(type, new JsonDeserializer<T>() {
            @Override
            public T deserialize(JsonParser in, DeserializationContext context) throws IOException {
                if (in.hasToken(JsonToken.START_OBJECT)) {
                    in.nextToken();
                } else if (!in.hasToken(JsonToken.FIELD_NAME)) {
                    return wrap.apply(context.readValue(in, number));
                }
                T value = null;
                for (; in.hasToken(JsonToken.FIELD_NAME); in.nextToken()) {
                    String name = in.currentName();
                    if (in.nextToken() == JsonToken.VALUE_TRUE && name.equals("empty")) value = empty;
                    if (name.equals(member)) value = wrap.apply(context.readValue(in, number));
                    in.skipChildren();
                }
                return value != null ? value : context.reportInputMismatch(type, "the object lacks '%s'", member);
            }
        });
    }
}
