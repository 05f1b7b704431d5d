package flotilla;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.BeanProperty;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.jsontype.TypeSerializer;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.BeanSerializer;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import com.fasterxml.jackson.databind.ser.ContextualSerializer;
import java.io.IOException;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;

/** Records the registered exceptions inside another like thrown ones. Jackson would pass the message to a constructor. */
@SuppressWarnings("serial")
final class HeldErrors {
    private static final String MEMBER = "$thrown";
    /** Each level is encoded several times. */
    private static final int DEPTH_MAX = 3;

    private final ThreadLocal<List<Throwable>> holders = ThreadLocal.withInitial(ArrayList::new);
    /** Set until the outermost held exception is written. Its other parts would multiply the cost of a cycle. */
    private final ThreadLocal<Boolean> isTooDeep = new ThreadLocal<>();
    private final Errors errors;
    private final Values plain;

    HeldErrors(Errors errors, Values plain) {
        this.errors = errors;
        this.plain = plain;
    }

    JacksonCodec addedTo(JacksonCodec codec) {
        return codec.with(new SimpleModule("flotilla-held").setSerializerModifier(new BeanSerializerModifier() {
            @Override
            public JsonSerializer<?> modifySerializer(SerializationConfig config, BeanDescription bean, JsonSerializer<?> usual) {
                return usual instanceof BeanSerializer own && errors.covers(bean.getBeanClass()) ? new Writer(own) : usual;
            }
        }).setDeserializerModifier(new BeanDeserializerModifier() {
            @Override
            public JsonDeserializer<?> modifyDeserializer(DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> usual) {
                return bean.getType().isThrowable() ? new Reader(usual, bean.getBeanClass()) : usual;
            }
        }));
    }

    /** Returns the members that older workers and other languages read. */
    private Json members(Throwable error) {
        if (isTooDeep.get() != null) return Json.object("message", Errors.message(error));
        try {
            return plain.json(error).with("stackTrace", null).with("cause", null).with("suppressed", null);
        } catch (FlotillaException e) {
            return Json.object("message", Errors.message(error));
        }
    }

    private final class Writer extends JsonSerializer<Throwable> implements ContextualSerializer {
        private final BeanSerializer usual;

        Writer(BeanSerializer usual) {
            this.usual = usual;
        }

        @Override
        public void serialize(Throwable error, JsonGenerator out, SerializerProvider provider) throws IOException {
            List<Throwable> outer = holders.get();
            // Each field of the outermost one gets its own chance.
            if (outer.size() == 1) isTooDeep.remove();
            if (outer.size() == DEPTH_MAX || outer.stream().anyMatch(one -> one == error)) isTooDeep.set(true);
            if (isTooDeep.get() != null) throw new IOException("too deep");
            outer.add(error);
            try {
                Json thrown = errors.recordWithCauses(error);
                if (isTooDeep.get() != null && outer.size() > 1) throw new IOException("too deep");
                out.writeRawValue(members(error).with(MEMBER, thrown).toString());
            } finally {
                outer.remove(outer.size() - 1);
                if (outer.isEmpty()) {
                    holders.remove();
                    isTooDeep.remove();
                }
            }
        }

        /** A property's annotations may exclude members. */
        @Override
        public JsonSerializer<?> createContextual(SerializerProvider provider, BeanProperty property) throws JsonMappingException {
            JsonSerializer<?> annotated = usual.createContextual(provider, property);
            if (!(annotated instanceof BeanSerializer own)) return annotated;
            // Excluding these members hides none of the user's data. Excluding the cause does.
            Set<String> kept = new HashSet<>(List.of("stackTrace", "suppressed", "localizedMessage"));
            own.properties().forEachRemaining(each -> kept.add(each.getName()));
            for (var all = usual.properties(); all.hasNext(); ) {
                if (!kept.contains(all.next().getName())) return annotated;
            }
            return own != usual && own.usesObjectId() ? annotated : this;
        }

        @Override
        public void serializeWithType(Throwable error, JsonGenerator out, SerializerProvider provider, TypeSerializer types)
                throws IOException {
            usual.resolve(provider);
            usual.serializeWithType(error, out, provider, types);
        }
    }

    private final class Reader extends DelegatingDeserializer {
        private final Class<?> declared;

        Reader(JsonDeserializer<?> usual, Class<?> declared) {
            super(usual);
            this.declared = declared;
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> usual) {
            return new Reader(usual, declared);
        }

        @Override
        public Object deserialize(JsonParser in, DeserializationContext context) throws IOException {
            if (!in.isExpectedStartObjectToken()) return super.deserialize(in, context);
            Json json = new JacksonCodec.JsonReader().deserialize(in, context);
            if (json.get(MEMBER).isNull()) return usual(json, in, context);
            Throwable held = errors.cause(json.get(MEMBER));
            if (declared.isInstance(held)) return held;
            plain.warnOnce("cannot restore the " + json.get(MEMBER).get("type").asText() + " inside another exception; register it");
            try {
                held = (Throwable) usual(json.with(MEMBER, null), in, context);
                return Objects.equals(held.getMessage(), json.get("message").asText()) ? held : null;
            } catch (IOException e) {
                return null;
            }
        }

        private Object usual(Json json, JsonParser in, DeserializationContext context) throws IOException {
            try (JsonParser again = new JacksonCodec.LongParser(in.getCodec().getFactory().createParser(json.bytes()))) {
                again.nextToken();
                return super.deserialize(again, context);
            }
        }
    }
}
