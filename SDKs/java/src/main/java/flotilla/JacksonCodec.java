package flotilla;

import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.json.JsonReadFeature;
import com.fasterxml.jackson.core.json.JsonWriteFeature;
import com.fasterxml.jackson.core.util.JsonParserDelegate;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.BeanProperty;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.KeyDeserializer;
import com.fasterxml.jackson.databind.MapperFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.annotation.JacksonStdImpl;
import com.fasterxml.jackson.databind.cfg.CoercionAction;
import com.fasterxml.jackson.databind.cfg.CoercionInputShape;
import com.fasterxml.jackson.databind.deser.ContextualDeserializer;
import com.fasterxml.jackson.databind.deser.std.NumberDeserializers.NumberDeserializer;
import com.fasterxml.jackson.databind.exc.InvalidDefinitionException;
import com.fasterxml.jackson.databind.exc.MismatchedInputException;
import com.fasterxml.jackson.databind.introspect.JacksonAnnotationIntrospector;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import com.fasterxml.jackson.databind.ser.std.NullSerializer;
import com.fasterxml.jackson.databind.ser.std.ToStringSerializer;
import com.fasterxml.jackson.databind.type.LogicalType;
import com.fasterxml.jackson.databind.type.TypeFactory;
import com.fasterxml.jackson.databind.util.ClassUtil;
import com.fasterxml.jackson.databind.util.LRUMap;
import com.fasterxml.jackson.databind.util.LookupCache;
import java.io.IOException;
import java.io.StringWriter;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.math.MathContext;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.MonthDay;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.Period;
import java.time.Year;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.util.Collection;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.Function;

/** The default codec. It needs Jackson 2.14 or a later 2.x on the class path. */
public final class JacksonCodec implements JsonCodec {
    /** After so many corrections of single members, all whole numbers of a document are corrected at once. */
    private static final int CORRECTIONS_MAX = 8;

    final RoundTrip roundTrip;
    private final ObjectMapper mapper;
    private volatile ObjectMapper sorting;

    /** Creates a codec with {@link #defaultMapper}. */
    public JacksonCodec() {
        this(defaultMapper());
    }

    /** Creates a codec with your own mapper. */
    public JacksonCodec(ObjectMapper mapper) {
        this.mapper = Objects.requireNonNull(mapper);
        roundTrip = new RoundTrip(mapper);
    }

    /**
     * Returns a copy that records a class as another one, also inside other values. Use it for a class that Jackson
     * cannot convert, as in {@code withConverter(Money.class, String.class, Money::toString, Money::parse)}.
     */
    public <T, D> JacksonCodec withConverter(Class<T> type, Class<D> data, Function<T, D> toData, Function<D, T> fromData) {
        var module = new SimpleModule("flotilla-" + type.getName());
        module.addSerializer(type, new Writer<>((value, out, provider) -> write(toData.apply(value), data, out, provider)));
        module.addDeserializer(type, new JsonDeserializer<T>() {
            @Override
            public T deserialize(JsonParser in, DeserializationContext context) throws IOException {
                return fromData.apply(context.readValue(in, data));
            }
        });
        module.addKeySerializer(type, new Writer<>((value, out, provider) -> {
            Json json = Json.parse(encode(toData.apply(value), data));
            out.writeFieldName(json.bytes()[0] == '"' ? json.asText() : json.toString());
        }));
        module.addKeyDeserializer(type, new KeyDeserializer() {
            @Override
            public Object deserializeKey(String key, DeserializationContext context) throws IOException {
                return fromData.apply(readKey(key, data));
            }
        });
        return with(module);
    }

    JacksonCodec with(SimpleModule module) {
        return new JacksonCodec(mapper.copy().registerModule(module));
    }

    /** A converted key is the content of a string, or the text of other JSON. */
    @SuppressWarnings("unchecked")
    private <D> D readKey(String key, Class<D> data) throws IOException {
        try {
            return (D) decode(encode(key), data);
        } catch (MismatchedInputException e) {
            return (D) decode(Json.parse(key).bytes(), data);
        }
    }

    /** Returns a type for some values that keeps the type names of their elements, or null if they have none. */
    JavaType namingType(Collection<?> values) {
        List<?> all = values.stream().filter(Objects::nonNull).toList();
        if (all.isEmpty()) return null;
        TypeFactory types = mapper.getTypeFactory();
        for (Class<?> container : List.of(Collection.class, Map.class, Optional.class)) {
            if (!all.stream().allMatch(container::isInstance)) continue;
            JavaType content = namingType(all.stream().<Object>flatMap(value -> value instanceof Map<?, ?> map
                    ? map.values().stream() : value instanceof Optional<?> one ? one.stream()
                    : ((Collection<?>) value).stream()).toList());
            if (content == null) return null;
            return container == Map.class ? types.constructMapType(Map.class, TypeFactory.unknownType(), content)
                    : types.constructParametricType(container, content);
        }
        JavaType base = null;
        for (Class<?> type : ClassUtil.findRawSuperTypes(all.get(0).getClass(), null, true)) {
            if (RoundTrip.isOfJdk(type) || !all.stream().allMatch(type::isInstance)) continue;
            if (mapper.getSerializationConfig().introspectClassAnnotations(type).getClassInfo()
                    .hasAnnotation(JsonTypeInfo.class)) base = types.constructType(type);
        }
        return base;
    }

    /**
     * Returns a new mapper with the SDK's settings.
     *
     * <p>It writes {@code java.time} values as ISO 8601 text, and supports {@code Optional} and {@link Json}. It
     * ignores unknown fields, but does not convert between strings, numbers and booleans, except that a
     * {@code BigDecimal} takes a string. Decoded sets keep their order.
     */
    public static ObjectMapper defaultMapper() {
        var module = new SimpleModule("flotilla");
        addText(module, Instant.class, Instant::parse);
        addText(module, Duration.class, Duration::parse);
        addText(module, Period.class, Period::parse);
        addText(module, LocalDate.class, LocalDate::parse);
        addText(module, LocalTime.class, LocalTime::parse);
        addText(module, LocalDateTime.class, LocalDateTime::parse);
        addText(module, OffsetTime.class, OffsetTime::parse);
        addText(module, OffsetDateTime.class, OffsetDateTime::parse);
        addText(module, ZonedDateTime.class, ZonedDateTime::parse);
        addText(module, Year.class, text -> Year.of(Integer.parseInt(text)));
        addText(module, YearMonth.class, YearMonth::parse);
        addText(module, MonthDay.class, MonthDay::parse);
        addText(module, ZoneId.class, ZoneId::of);
        addText(module, ZoneOffset.class, ZoneOffset::of);
        module.addSerializer(Json.class, new Writer<>((json, out, provider) -> out.writeRawValue(json.toString())));
        // The modifier replaces this one, which only keeps Jackson from refusing the class.
        module.addSerializer(Optional.class, NullSerializer.instance);
        module.setSerializerModifier(new OptionalWriters());
        // RFC 3339, which other languages read, requires the seconds that toString may omit.
        module.addSerializer(OffsetDateTime.class, new Writer<>(
                (time, out, provider) -> out.writeString(DateTimeFormatter.ISO_OFFSET_DATE_TIME.format(time))));
        module.addDeserializer(Json.class, new JsonReader());
        module.addDeserializer(Optional.class, new OptionalReader(null));
        module.addDeserializer(Number.class, NumberReader.create());
        module.setDeserializerModifier(new DerivedGetters());
        OptionalNumbers.addTo(module);
        // The order of a HashSet of enums differs between processes, and so between replays.
        module.addAbstractTypeMapping(Set.class, LinkedHashSet.class);
        // Jackson's global caches of types and annotations would keep the application's class loader alive.
        LookupCache<Object, JavaType> types = new LRUMap<>(16, 200);
        ObjectMapper mapper = JsonMapper.builder().addModule(module)
                .addModule(new SimpleModule("flotilla-sql").setDeserializerModifier(new SqlErrors.Readers()))
                .typeFactory(TypeFactory.defaultInstance().withCache(types))
                .annotationIntrospector(new JacksonAnnotationIntrospector())
                .disable(JsonWriteFeature.WRITE_NAN_AS_STRINGS)
                .disable(MapperFeature.ALLOW_COERCION_OF_SCALARS)
                .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES, DeserializationFeature.ACCEPT_FLOAT_AS_INT)
                .enable(DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES)
                .build();
        mapper.coercionConfigFor(LogicalType.Textual)
                .setCoercion(CoercionInputShape.Integer, CoercionAction.Fail)
                .setCoercion(CoercionInputShape.Float, CoercionAction.Fail)
                .setCoercion(CoercionInputShape.Boolean, CoercionAction.Fail);
        // Other languages and earlier versions write 1.0 as 1.
        mapper.coercionConfigFor(LogicalType.Float).setCoercion(CoercionInputShape.Integer, CoercionAction.TryConvert);
        // A portable decimal is a string.
        mapper.coercionConfigFor(BigDecimal.class).setCoercion(CoercionInputShape.String, CoercionAction.TryConvert);
        Misreadings.addTo(mapper);
        return mapper;
    }

    @Override
    public byte[] encode(Object value) throws IOException {
        return mapper.writeValueAsBytes(value);
    }

    @Override
    public byte[] encode(Object value, Type type) throws IOException {
        return encode(mapper, value, type);
    }

    private static byte[] encode(ObjectMapper mapper, Object value, Type type) throws IOException {
        if (type instanceof Class) return mapper.writeValueAsBytes(value);
        return mapper.writer().forType(typeOf(value, type, mapper.getTypeFactory())).writeValueAsBytes(value);
    }

    /** The declared type arguments say which elements need type names. A subclass still writes all its members. */
    private static JavaType typeOf(Object value, Type type, TypeFactory types) {
        JavaType declared = types.constructType(type);
        return declared.hasGenericTypes() && declared.getRawClass().isInstance(value)
                ? types.constructSpecializedType(declared, value.getClass(), true)
                : types.constructType(value.getClass());
    }

    private static void write(Object value, Type type, JsonGenerator out, SerializerProvider provider) throws IOException {
        if (value == null) {
            out.writeNull();
            return;
        }
        provider.findTypedValueSerializer(typeOf(value, type, provider.getTypeFactory()), true, null)
                .serialize(value, out, provider);
    }

    @Override
    public Object decode(byte[] json, Type type) throws IOException {
        return decode(json, type, misreading -> { });
    }

    Object decode(byte[] json, Type type, Consumer<String> warn) throws IOException {
        for (int round = 0; ; round++) {
            try (var in = new Misreadings(new LongParser(mapper.createParser(padded(json))), warn)) {
                Object value = mapper.readValue(in, mapper.constructType(type));
                in.finish(mapper, json);
                return value;
            } catch (MismatchedInputException e) {
                json = WholeNumbers.corrected(json, e, round >= CORRECTIONS_MAX);
                if (json == null) throw e;
            }
        }
    }

    /** In a warm JVM 17, Jackson 2.14 can fail on a document of one byte, with an index past its end. */
    private static byte[] padded(byte[] json) {
        return json.length == 1 ? new byte[] {json[0], ' ', ' ', ' '} : json;
    }

    /** Describes the first NaN or infinity in what the mapper has written, or returns null. */
    String nonFinite(byte[] json) {
        try (JsonParser in = mapper.createParser(padded(json))) {
            in.enable(JsonReadFeature.ALLOW_NON_NUMERIC_NUMBERS.mappedFeature());
            while (in.nextToken() != null) {
                if (!in.isNaN()) continue;
                var path = new StringBuilder();
                for (var part = in.getParsingContext(); !part.inRoot(); part = part.getParent()) {
                    path.insert(0, part.inArray() ? "[" + part.getCurrentIndex() + "]" : "." + part.getCurrentName());
                }
                return in.getText() + (path.isEmpty() ? "" : " at " + path) + " is not a JSON number; use null or a String";
            }
        } catch (IOException e) {
            // The caller reports other faults.
        }
        return null;
    }

    /** Describes the part of a type that cannot be decoded, or returns null. */
    String hazard(Type type) {
        try {
            String name = roundTrip.hazard(mapper.constructType(type), new HashSet<>());
            return name == null ? null : "the abstract type " + name + ", which cannot be decoded; put @JsonTypeInfo on it";
        } catch (InvalidDefinitionException e) {
            return "a type that cannot be decoded: " + e.getOriginalMessage();
        } catch (IOException | RuntimeException e) {
            // Encoding or decoding reports this.
            return null;
        }
    }

    /** Returns a value's JSON with sets sorted, or the usual JSON if that would change more than the order. */
    Json withSortedSets(Object value, Type type, Json usual, SortedSets.Pass pass) {
        if (value instanceof Json || usual.bytes()[0] != '{' && usual.bytes()[0] != '[') return usual;
        SortedSets.PASS.set(pass);
        try {
            if (sorting == null) sorting = SortedSets.addedTo(mapper);
            Json sorted = Json.parse(encode(sorting, value, type));
            return sorted.bytes().length == usual.bytes().length ? sorted : usual;
        } catch (IOException | RuntimeException e) {
            return usual;
        } finally {
            SortedSets.PASS.remove();
        }
    }

    private static <T> void addText(SimpleModule module, Class<T> type, Function<String, T> parse) {
        module.addSerializer(type, ToStringSerializer.instance);
        module.addDeserializer(type, new JsonDeserializer<T>() {
            @Override
            public T deserialize(JsonParser in, DeserializationContext context) throws IOException {
                if (!in.hasToken(JsonToken.VALUE_STRING)) return type.cast(context.handleUnexpectedToken(type, in));
                return parse.apply(in.getText());
            }
        });
        module.addKeyDeserializer(type, new KeyDeserializer() {
            @Override
            public Object deserializeKey(String key, DeserializationContext context) {
                return parse.apply(key);
            }
        });
    }

    /** Debian 12's jackson-core takes every integer of 19 digits to be too large for a long. */
    static final class LongParser extends JsonParserDelegate {
        LongParser(JsonParser parser) {
            super(parser);
        }

        private boolean isLargeLong() throws IOException {
            return hasToken(JsonToken.VALUE_NUMBER_INT) && getTextLength() >= 19 && getTextLength() <= 20
                    && new BigInteger(getText()).bitLength() < 64;
        }

        @Override
        public long getLongValue() throws IOException {
            return isLargeLong() ? Long.parseLong(getText()) : super.getLongValue();
        }

        @Override
        public Number getNumberValue() throws IOException {
            return isLargeLong() ? Long.valueOf(getText()) : super.getNumberValue();
        }

        @Override
        public NumberType getNumberType() throws IOException {
            return isLargeLong() ? NumberType.LONG : super.getNumberType();
        }
    }

    private interface Writing<T> {
        void write(T value, JsonGenerator out, SerializerProvider provider) throws IOException;
    }

    private static final class Writer<T> extends JsonSerializer<T> {
        private final Writing<T> writing;

        Writer(Writing<T> writing) {
            this.writing = writing;
        }

        @Override
        public void serialize(T value, JsonGenerator out, SerializerProvider provider) throws IOException {
            writing.write(value, out, provider);
        }
    }

    @SuppressWarnings("serial")
    private static final class OptionalWriters extends BeanSerializerModifier {
        @Override
        public JsonSerializer<?> modifySerializer(SerializationConfig config, BeanDescription bean, JsonSerializer<?> usual) {
            if (bean.getBeanClass() != Optional.class) return usual;
            JavaType content = bean.getType().containedTypeOrUnknown(0);
            return new Writer<Optional<?>>((optional, out, provider) -> write(optional.orElse(null), content, out, provider));
        }
    }

    /** Reads a decimal as a BigDecimal if a Double would round it. */
    @JacksonStdImpl // Otherwise Jackson also uses it for an Object, which programs cast to Double.
    @SuppressWarnings("serial")
    private static final class NumberReader extends NumberDeserializer {
        @SuppressWarnings("unchecked")
        static JsonDeserializer<Number> create() {
            return (JsonDeserializer<Number>) (JsonDeserializer<?>) new NumberReader();
        }

        @Override
        public Object deserialize(JsonParser in, DeserializationContext context) throws IOException {
            Object usual = super.deserialize(in, context);
            if (!(usual instanceof Double near) || !in.hasToken(JsonToken.VALUE_NUMBER_FLOAT)
                    || near.toString().equals(in.getText())) return usual;
            var exact = new BigDecimal(in.getText());
            // Other languages write the same double with other digits, but with no more than 17.
            var digits = new MathContext(Math.min(exact.precision(), 17));
            boolean fits = Double.isFinite(near) && (BigDecimal.valueOf(near).compareTo(exact) == 0
                    || new BigDecimal(near, digits).compareTo(exact) == 0);
            return fits ? usual : exact;
        }
    }

    static final class JsonReader extends JsonDeserializer<Json> {
        @Override
        public Json deserialize(JsonParser in, DeserializationContext context) throws IOException {
            var text = new StringWriter();
            try (JsonGenerator out = in.getCodec().getFactory().createGenerator(text)) {
                for (int depth = 0; ; in.nextToken()) {
                    JsonToken token = in.currentToken();
                    // Copying the text keeps digits that a double would lose.
                    if (token.isNumeric()) out.writeNumber(in.getText()); else out.copyCurrentEvent(in);
                    depth += token.isStructStart() ? 1 : token.isStructEnd() ? -1 : 0;
                    if (depth == 0) break;
                }
            }
            return Json.parse(text.toString());
        }

        @Override
        public Json getNullValue(DeserializationContext context) {
            return Json.NULL;
        }
    }

    private static final class OptionalReader extends JsonDeserializer<Optional<?>> implements ContextualDeserializer {
        private final JavaType content;

        OptionalReader(JavaType content) {
            this.content = content;
        }

        @Override
        public JsonDeserializer<?> createContextual(DeserializationContext context, BeanProperty property) {
            return new OptionalReader(context.getContextualType().containedTypeOrUnknown(0));
        }

        @Override
        public Optional<?> deserialize(JsonParser in, DeserializationContext context) throws IOException {
            return Optional.ofNullable(context.readValue(in, content));
        }

        @Override
        public Optional<?> getNullValue(DeserializationContext context) {
            return Optional.empty();
        }
    }
}
