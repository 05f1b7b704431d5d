package flotilla;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.util.JsonParserDelegate;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.deser.BeanDeserializerBase;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.DeserializationProblemHandler;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.deser.std.EnumDeserializer;
import com.fasterxml.jackson.databind.module.SimpleModule;
import java.io.IOException;
import java.util.HashMap;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;

/** A parser that notes what Jackson accepts but probably misreads. Programs may rely on that, so it is not refused. */
final class Misreadings extends JsonParserDelegate {
    private final Consumer<String> warn;
    private final Set<Enum<?>> numbered = new HashSet<>();
    /** The names of the members that each decoded object has ignored. */
    private final Map<Object, Set<String>> ignored = new IdentityHashMap<>(2);

    Misreadings(JsonParser parser, Consumer<String> warn) {
        super(parser);
        this.warn = warn;
    }

    static void addTo(ObjectMapper mapper) {
        mapper.addHandler(new UnknownMembers())
                .registerModule(new SimpleModule("flotilla-misreadings").setDeserializerModifier(new EnumReaders()));
    }

    @Override
    public byte getByteValue() throws IOException {
        byte value = super.getByteValue();
        if (value != getIntValue()) warn.accept("a number above 127 as a negative byte; declare a short or an int");
        return value;
    }

    @Override
    public float getFloatValue() throws IOException {
        float value = super.getFloatValue();
        if (Float.isInfinite(value)) warn.accept("a large number as an infinite float; declare a double");
        return value;
    }

    /** Reports the rest, once the document is decoded. */
    void finish(ObjectMapper mapper, byte[] json) {
        try {
            for (Enum<?> constant : numbered) {
                if (!mapper.writeValueAsString(constant).startsWith("\"")) continue;
                warn.accept("a number as the position of a constant of " + constant.getDeclaringClass().getName() + "; send its name");
            }
            if (ignored.isEmpty()) return;
            Set<Set<String>> objects = new HashSet<>();
            collectNames(mapper.readTree(json), objects);
            Map<Set<String>, Class<?>> readers = new HashMap<>();
            ignored.forEach((bean, names) -> readers.put(names, bean instanceof Class<?> type ? type : bean.getClass()));
            readers.forEach((names, type) -> {
                // Jackson does not say which object it was, so none may have these members and others.
                if (objects.contains(names) && objects.stream().filter(all -> all.containsAll(names)).count() == 1) {
                    warn.accept("an object of which no member matches " + type.getName() + "; check the names and their case");
                }
            });
        } catch (IOException | RuntimeException e) {
            // The value itself has been decoded.
        }
    }

    private static void collectNames(JsonNode node, Set<Set<String>> objects) {
        if (node.isObject()) {
            Set<String> names = new HashSet<>();
            node.fieldNames().forEachRemaining(names::add);
            objects.add(names);
        }
        for (JsonNode child : node) collectNames(child, objects);
    }

    private static final class UnknownMembers extends DeserializationProblemHandler {
        @Override
        public boolean handleUnknownProperty(
                DeserializationContext context, JsonParser in, JsonDeserializer<?> reader, Object bean, String name) {
            if (context.getParser() instanceof Misreadings notes && reader instanceof BeanDeserializerBase usual
                    && usual.getPropertyCount() > 0) notes.ignored.computeIfAbsent(bean, key -> new HashSet<>()).add(name);
            return false;
        }
    }

    @SuppressWarnings("serial")
    private static final class EnumReaders extends BeanDeserializerModifier {
        @Override
        public JsonDeserializer<?> modifyEnumDeserializer(
                DeserializationConfig config, JavaType type, BeanDescription bean, JsonDeserializer<?> usual) {
            return usual instanceof EnumDeserializer ? new EnumReader(usual) : usual;
        }
    }

    @SuppressWarnings("serial")
    private static final class EnumReader extends DelegatingDeserializer {
        EnumReader(JsonDeserializer<?> usual) {
            super(usual);
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> usual) {
            return new EnumReader(usual);
        }

        @Override
        public Object deserialize(JsonParser in, DeserializationContext context) throws IOException {
            boolean isNumber = in.hasToken(JsonToken.VALUE_NUMBER_INT);
            Object value = super.deserialize(in, context);
            if (isNumber && value instanceof Enum<?> constant && context.getParser() instanceof Misreadings notes) {
                notes.numbered.add(constant);
            }
            return value;
        }
    }
}
