package flotilla;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.deser.AbstractDeserializer;
import com.fasterxml.jackson.databind.deser.DefaultDeserializationContext;
import com.fasterxml.jackson.databind.exc.InvalidDefinitionException;
import com.fasterxml.jackson.databind.introspect.AnnotatedMember;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import java.io.IOException;
import java.lang.reflect.AccessibleObject;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.Date;
import java.util.HashMap;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicReference;
import java.util.regex.Pattern;
import java.util.stream.IntStream;

/** Compares a value with what Jackson decodes from its JSON. It does not rely on {@code equals}, which many lack. */
final class RoundTrip {
    enum Severity {
        NONE,
        /** The elements are all there, in another kind of collection. */
        REGROUPED,
        /** The JSON lacks a collection's behavior, or a field that may be a cache or the data of an entity. */
        IGNORED,
        /** The declaration asks for it, as {@code Object} does for a record that becomes a map. */
        DECLARED,
        /** The JSON is complete, but only a reader with another type can use it. */
        UNREADABLE,
        CHANGED
    }

    /** It never quotes a value, which may be personal. */
    record Difference(Severity severity, String path, String text) {
        static final Difference NONE = new Difference(Severity.NONE, "", "");

        Difference orWorse(Difference other, String place) {
            return other.severity.compareTo(severity) > 0
                    ? new Difference(other.severity, place + other.path, other.text) : this;
        }

        boolean exceeds(Severity limit) {
            return severity.compareTo(limit) > 0;
        }

        String describe(String subject) {
            return subject + " would not come back equal" + (path.isEmpty() ? "" : " at " + path) + ": " + text;
        }
    }

    private record Member(Field field, boolean isWritten) {}

    /** A method or a field from which Jackson writes JSON. */
    private record Getter(String name, AnnotatedMember member, boolean isRestored, boolean isReadOnlyField) {}

    private record Bean(List<Member> members, List<Getter> getters, boolean needsEquals) {}

    /** An object and one of its copies, by identity. */
    private record Pair(Object value, Object back) {
        @Override
        public boolean equals(Object other) {
            return other instanceof Pair pair && value == pair.value && back == pair.back;
        }

        @Override
        public int hashCode() {
            return 31 * System.identityHashCode(value) + System.identityHashCode(back);
        }
    }

    private static final String NAME_THE_CLASS = "declare its own class, or put @JsonTypeInfo on the declared one";
    private static final Difference LOST = new Difference(Severity.CHANGED, "", "its JSON lacks it or changes it; give"
            + " it a getter, a setter and a plain serializer, or mark it as transient or with @JsonIgnore");
    private static final Difference DEFAULTED = new Difference(Severity.CHANGED, "",
            "null becomes a default; write nulls with @JsonInclude(ALWAYS), or remove the default");
    private static final Difference EMPTIED = new Difference(Severity.IGNORED, "",
            "an empty value becomes null; write it with @JsonInclude(ALWAYS), or give it an empty default");
    private static final Difference FILLED = new Difference(Severity.IGNORED, "",
            "null becomes a default; give it a getter and a setter, remove the default, or mark a cache as transient");
    private static final Difference FALLBACK = new Difference(Severity.IGNORED, "",
            "null becomes its getter's fallback or a default; apply that in a method which Jackson does not write");
    private static final Difference READ_ONLY = new Difference(Severity.CHANGED, "",
            "it is read-only; let Jackson set it, or mark its field as transient");

    private final ObjectMapper mapper;
    private final Map<Class<?>, Bean> beans = new ConcurrentHashMap<>();

    RoundTrip(ObjectMapper mapper) {
        this.mapper = mapper;
    }

    Difference between(Object value, Object back) {
        return compare(value, back, new HashSet<>());
    }

    /** Catches what {@link #between} cannot see, since a copy that writes other JSON is another value. */
    Difference betweenDocuments(byte[] json, byte[] again) {
        if (Arrays.equals(json, again)) return Difference.NONE;
        try {
            if (unordered(mapper.readTree(json)).equals(unordered(mapper.readTree(again)))) return Difference.NONE;
        } catch (IOException e) {
            // The texts differ, and nothing shows that only their order does.
        }
        return new Difference(Severity.IGNORED, "",
                "its copy writes other JSON; let Jackson set what its getters show, or mark them with @JsonIgnore");
    }

    /** Returns a form that is equal for trees which differ only in order, or in the spelling of numbers. */
    private static Object unordered(JsonNode tree) {
        if (tree.isNumber()) return tree.doubleValue();
        if (!tree.isContainerNode()) return tree;
        Map<Object, Object> parts = new HashMap<>();
        tree.fieldNames().forEachRemaining(name -> parts.put(name, unordered(tree.get(name))));
        if (tree.isArray()) tree.forEach(element -> parts.merge(unordered(element), 1, (count, one) -> (int) count + 1));
        return List.of(tree.getNodeType(), parts);
    }

    /** A field that holds JSON may itself be missing from its owner's. */
    private Difference documents(Object a, Object b) {
        try {
            return a.equals(b) || betweenDocuments(mapper.writeValueAsBytes(a), mapper.writeValueAsBytes(b)) == Difference.NONE
                    ? Difference.NONE : LOST;
        } catch (IOException e) {
            return LOST;
        }
    }

    /** Other failures are left to the reader. A run then pauses, and continues once its class is fixed. */
    static Difference ofFailure(Throwable failure) {
        if (failure instanceof InvalidDefinitionException invalid && invalid.getType() != null
                && invalid.getType().isAbstract()) {
            var path = new StringBuilder();
            invalid.getPath().forEach(part -> path.append(
                    part.getFieldName() == null ? "[" + part.getIndex() + "]" : "." + part.getFieldName()));
            return new Difference(Severity.UNREADABLE, path.toString(),
                    invalid.getType().getRawClass().getSimpleName() + " is abstract; " + remedyForAbstract(invalid.getType()));
        }
        return Difference.NONE;
    }

    /** A library's collection, such as Guava's ImmutableList, hides its subclasses and cannot be annotated. */
    private static String remedyForAbstract(JavaType type) {
        if (type.isMapLikeType()) return "declare it as a Map";
        if (type.isTypeOrSubTypeOf(Set.class)) return "declare it as a Set";
        return type.isCollectionLikeType() ? "declare it as a List" : NAME_THE_CLASS;
    }

    /** Returns an abstract class within a type whose JSON would not name its subclass, or null. */
    String hazard(JavaType type, Set<JavaType> seen) throws JsonMappingException {
        // These throw for a part without a reader, such as a map's key. An Optional looks for its reader only later.
        if (seen.isEmpty()) readerOf(type);
        if (type.hasRawClass(Optional.class)) readerOf(type.containedTypeOrUnknown(0));
        if (!seen.add(type)) return null;
        List<JavaType> parts = new ArrayList<>(type.getBindings().getTypeParameters());
        if (type.isArrayType()) {
            parts.add(type.getContentType());
        } else if (!isOfJdk(type.getRawClass())) {
            if (readerOf(type) instanceof AbstractDeserializer) return type.toCanonical();
            for (BeanPropertyDefinition property : mapper.getSerializationConfig().introspect(type).findProperties()) {
                if (property.couldDeserialize() && !property.getPrimaryMember().hasAnnotation(JsonTypeInfo.class)) {
                    parts.add(property.getPrimaryType());
                }
            }
        }
        for (JavaType part : parts) {
            String found = hazard(part, seen);
            if (found != null) return found;
        }
        return null;
    }

    private JsonDeserializer<?> readerOf(JavaType type) throws JsonMappingException {
        return ((DefaultDeserializationContext) mapper.getDeserializationContext())
                .createDummyInstance(mapper.getDeserializationConfig()).findRootValueDeserializer(type);
    }

    static boolean isOfJdk(Class<?> type) {
        return type.getClassLoader() == null || type.getClassLoader() == ClassLoader.getPlatformClassLoader();
    }

    static boolean isScalar(Object value) {
        return value instanceof String || value instanceof Boolean || value instanceof Character || value instanceof Enum
                || value instanceof Number && value instanceof Comparable && isOfJdk(value.getClass());
    }

    private Difference compare(Object a, Object b, Set<Pair> seen) {
        if (b instanceof JsonNode copy && copy.isNull() && (a == null || a instanceof JsonNode tree && tree.isMissingNode())) {
            return new Difference(Severity.IGNORED, "", "a null or missing JsonNode becomes a NullNode; test it with isNull");
        }
        if (a == b) return Difference.NONE;
        if (a == null) return text(b).equals("null") ? Difference.NONE : FILLED;
        if (isScalar(a) && a.equals(b)) return Difference.NONE;
        if (b == null && isEmpty(a)) return EMPTIED;
        if (b == null) return text(a).equals("null") && isOfJdk(a.getClass()) ? EMPTIED : LOST;
        if (a instanceof Json) return b instanceof Json ? documents(a, b) : Difference.NONE;
        if (a instanceof JsonNode tree) {
            return b instanceof JsonNode other ? trees(tree, other, Severity.CHANGED).orWorse(documents(a, b), "")
                    : trees(tree, mapper.valueToTree(b), Severity.UNREADABLE);
        }
        if (a instanceof Optional<?> one && b instanceof Optional<?> other) {
            return compare(one.orElse(null), other.orElse(null), seen);
        }
        if (isScalar(a)) return scalars(a, b);
        if (!seen.add(new Pair(a, b))) return Difference.NONE;
        if (a instanceof Pattern one && b instanceof Pattern other && one.flags() != other.flags()) {
            return new Difference(Severity.CHANGED, "", "JSON lacks its flags; put them into its text, as in (?i)");
        }
        if (a instanceof Map<?, ?> one && b instanceof Map<?, ?> other) {
            return besideElements(a, b, seen).orWorse(entries(one, other, seen), "");
        }
        if (a instanceof Collection<?> one && b instanceof Collection<?> other) {
            return besideElements(a, b, seen).orWorse(elements(one, other, seen), "");
        }
        Class<?> type = a.getClass().isAnonymousClass() ? a.getClass().getSuperclass() : a.getClass();
        if (a instanceof Object[] && b instanceof Object[]) return elements(list(a), list(b), seen);
        if (type.isArray() && type == b.getClass()) return Objects.deepEquals(a, b) ? Difference.NONE : LOST;
        if (isOfJdk(type) && isOfJdk(b.getClass()) && !isPlainJson(b)) {
            if (a instanceof Map.Entry<?, ?> one && b instanceof Map.Entry<?, ?> other) {
                return compare(one.getKey(), other.getKey(), seen)
                        .orWorse(compare(one.getValue(), other.getValue(), seen), "[key]");
            }
            // Other subclasses in the JDK are mostly hidden implementations.
            if (type != b.getClass() && (a instanceof Throwable || a instanceof Date)) {
                return new Difference(Severity.DECLARED, "",
                        type.getName() + " becomes " + b.getClass().getName() + "; declare its own class");
            }
            if (type.getName().equals("java.sql.Date") && a.equals(b)) {
                return new Difference(Severity.IGNORED, "", "its day depends on the reader's time zone; use a LocalDate");
            }
            if (a instanceof AtomicReference<?> one && b instanceof AtomicReference<?> other) {
                return compare(one.get(), other.get(), seen);
            }
            if (a instanceof Throwable && JdkValues.losesDetail(a, b)) {
                return new Difference(Severity.DECLARED, "",
                        "JSON does not restore the details of a " + type.getSimpleName() + "; copy them into fields of your own");
            }
            boolean isSame = definesEquals(type) ? a.equals(b) : a instanceof Throwable || text(a).equals(text(b));
            return isSame && !JdkValues.hidesState(a, b) ? JdkValues.ofEqual(a, b) : JdkValues.ofUnequal(a, b);
        }
        return type == b.getClass() ? fields(a, b, seen).orWorse(ofAnonymous(a, b), "").orWorse(messages(a, b), "")
                : replacement(a, b).orWorse(lostDigits(a, b), "");
    }

    private static Difference messages(Object a, Object b) {
        if (!(a instanceof Throwable error) || Errors.message(error).equals(Errors.message((Throwable) b))) return Difference.NONE;
        return new Difference(Severity.IGNORED, "", "its copy has another message; add a converter for its class");
    }

    /** Compares the decimals of a value whose parts cannot be paired with those of its copy. */
    private Difference lostDigits(Object a, Object b) {
        try {
            Difference found = trees(mapper.valueToTree(a), mapper.valueToTree(b), Severity.UNREADABLE);
            return found.exceeds(Severity.DECLARED)
                    ? new Difference(found.severity, found.path, "it loses digits; declare its own class") : Difference.NONE;
        } catch (IllegalArgumentException e) {
            // Only its owner's serializer can write it. The change of its class is reported all the same.
            return Difference.NONE;
        }
    }

    /** An initializer alone loses nothing. The rest is only logged, since JSON may have what an override returns. */
    private static Difference ofAnonymous(Object a, Object b) {
        Class<?> type = a.getClass();
        Class<?> base = type.getSuperclass();
        // The methods of an anonymous AbstractList, for example, only supply its elements.
        if (!type.isAnonymousClass() || type == b.getClass() || isOfJdk(type) || base == Object.class
                || Modifier.isAbstract(base.getModifiers())) {
            return Difference.NONE;
        }
        boolean hasState = Fields.of(type, base).stream().anyMatch(RoundTrip::isState);
        boolean mayOverride = Arrays.stream(type.getDeclaredMethods()).anyMatch(
                method -> !method.isSynthetic() && (method.getModifiers() & (Modifier.PRIVATE | Modifier.STATIC)) == 0);
        return hasState || mayOverride ? new Difference(Severity.IGNORED, "", "an anonymous subclass of "
                + base.getSimpleName() + " loses its own fields and methods; declare a named class") : Difference.NONE;
    }

    private static boolean isState(Field field) {
        return !field.isAnnotationPresent(JsonIgnore.class) && !Modifier.isTransient(field.getModifiers());
    }

    /** A tree is JSON already, but Jackson reads its decimals as doubles. */
    private static Difference trees(JsonNode a, JsonNode b, Severity ofLostDigits) {
        if (a.isBigDecimal() && b.isNumber() && !a.asText().equals(b.asText())) {
            boolean isSame = !b.asText().endsWith("Infinity") && a.decimalValue().compareTo(b.decimalValue()) == 0;
            if (isSame && a.decimalValue().equals(b.decimalValue())) return Difference.NONE;
            return new Difference(isSame ? Severity.DECLARED : ofLostDigits, "",
                    (isSame ? "its scale changes" : "it loses digits") + "; use flotilla.Json or BigDecimal");
        }
        Difference worst = Difference.NONE;
        for (int i = 0; a.isArray() && i < a.size(); i++) {
            Difference found = trees(a.get(i), b.path(i), ofLostDigits);
            if (found != Difference.NONE) worst = worst.orWorse(found, "[" + i + "]");
        }
        for (Iterator<String> names = a.fieldNames(); names.hasNext(); ) {
            String name = names.next();
            worst = worst.orWorse(trees(a.get(name), b.path(name), ofLostDigits), "[key]");
        }
        return worst;
    }

    /** Jackson writes only the elements of a map or a collection. */
    private Difference besideElements(Object a, Object b, Set<Pair> seen) {
        Difference worst = JdkValues.ofBehavior(a, b);
        if (isOfJdk(a.getClass())) return worst;
        worst = worst.orWorse(ofAnonymous(a, b), "");
        boolean isSameClass = a.getClass() == b.getClass();
        for (Member member : beans.computeIfAbsent(a.getClass(), this::beanOf).members) {
            Field field = member.field;
            if (isOfJdk(field.getDeclaringClass()) || !isSameClass && !member.isWritten) continue;
            try {
                Severity found = compare(field.get(a), isSameClass ? field.get(b) : null, seen).severity;
                if (found != Severity.CHANGED) continue;
            } catch (IllegalAccessException e) {
                continue;
            }
            // A field that the reader cannot see may be storage or a cache.
            boolean isVisible = isSameClass && (member.isWritten || Arrays.stream(field.getDeclaringClass()
                    .getDeclaredMethods()).anyMatch(method -> method.getName().equals(field.getName())));
            worst = worst.orWorse(new Difference(isVisible ? Severity.CHANGED : Severity.DECLARED, "",
                    "JSON has only the elements of a collection; put it into a record, or mark the field as transient"),
                    "." + field.getName());
        }
        return worst;
    }

    private static boolean isEmpty(Object value) {
        return value instanceof Collection<?> all && all.isEmpty() || value instanceof Map<?, ?> map && map.isEmpty()
                || value.equals("");
    }

    private static boolean isPlainJson(Object value) {
        return value instanceof Map || value instanceof List || isScalar(value) && !(value instanceof Enum);
    }

    private static Difference replacement(Object a, Object b) {
        String text = nameOf(a) + " becomes " + nameOf(b) + "; " + NAME_THE_CLASS;
        return new Difference(isPlainJson(b) ? Severity.DECLARED : Severity.CHANGED, "", text);
    }

    /** An anonymous class, such as that of an enum constant with a body, has no simple name. */
    private static String nameOf(Object value) {
        Class<?> type = value instanceof Enum<?> constant ? constant.getDeclaringClass() : value.getClass();
        return type.isAnonymousClass() ? type.getName() : type.getSimpleName();
    }

    private static Difference scalars(Object a, Object b) {
        if (a instanceof Number && b instanceof Number) {
            if (a instanceof BigDecimal one && b instanceof BigDecimal other && one.compareTo(other) == 0) {
                return new Difference(Severity.DECLARED, "", "its scale changes");
            }
            if (a.getClass() == b.getClass()) {
                boolean isZero = a.equals(-0.0) && b.equals(0.0) || a.equals(-0f) && b.equals(0f);
                return isZero ? new Difference(Severity.DECLARED, "", "a negative zero loses its sign") : LOST;
            }
            if (new BigDecimal(a.toString()).compareTo(new BigDecimal(b.toString())) != 0) {
                return new Difference(Severity.UNREADABLE, "", "it loses digits; declare its own class");
            }
        }
        return a.getClass() == b.getClass() ? LOST : replacement(a, b);
    }

    private static Difference resized(int size, int sizeOfCopy) {
        return new Difference(Severity.CHANGED, "", "its size changes from " + size + " to " + sizeOfCopy
                + "; give it a getter and a setter that replaces its contents, or mark it as transient");
    }

    private static List<Object> list(Object array) {
        return IntStream.range(0, Array.getLength(array)).mapToObj(index -> Array.get(array, index)).toList();
    }

    private Difference elements(Collection<?> a, Collection<?> b, Set<Pair> seen) {
        if (a.size() != b.size()) return resized(a.size(), b.size());
        boolean isSet = a instanceof Set || b instanceof Set;
        if (isSet && a.equals(b)) {
            if (a.stream().allMatch(RoundTrip::isScalar)) return Difference.NONE;
            // `equals` may compare only IDs, so it serves to pair the elements.
            Map<Object, Object> copies = new HashMap<>();
            for (Object copy : b) copies.put(copy, copy);
            if (copies.size() == b.size() && copies.keySet().containsAll(a)) {
                List<Object> ones = sorted(a);
                return elements(ones, ones.stream().map(copies::get).toList(), seen);
            }
        }
        Iterator<?> ones = (isSet ? sorted(a) : a).iterator();
        Iterator<?> others = (isSet ? sorted(b) : b).iterator();
        Difference worst = Difference.NONE;
        for (int i = 0; ones.hasNext() && worst.severity != Severity.CHANGED; i++) {
            Difference found = compare(ones.next(), others.next(), seen);
            if (found != Difference.NONE) worst = worst.orWorse(found, "[" + i + "]");
        }
        return worst;
    }

    private List<Object> sorted(Collection<?> all) {
        Map<Object, String> texts = new IdentityHashMap<>();
        List<Object> list = new ArrayList<>(all);
        for (Object element : list) texts.put(element, text(element));
        list.sort(Comparator.comparing(texts::get));
        return list;
    }

    /** The characters are sorted, so that the order of inner sets and maps does not count. */
    private String text(Object value) {
        try {
            String json = mapper.writeValueAsString(value);
            if (json.equals("null") || isScalar(value)) return json;
            char[] characters = json.toCharArray();
            Arrays.sort(characters);
            return new String(characters) + json;
        } catch (IOException e) {
            return "";
        }
    }

    private Difference entries(Map<?, ?> a, Map<?, ?> b, Set<Pair> seen) {
        Map<Object, Object> others = new HashMap<>(b);
        Difference worst = Difference.NONE;
        int missing = 0;
        List<Object> unmatched = new ArrayList<>();
        for (Map.Entry<?, ?> entry : a.entrySet()) {
            if (others.containsKey(entry.getKey())) {
                // The path has no key, so that the message is the same in every replay.
                worst = worst.orWorse(compare(entry.getValue(), others.get(entry.getKey()), seen), "[key]");
            } else {
                unmatched.add(entry.getKey());
                if (entry.getValue() != null && !isEmpty(entry.getValue())) missing++;
            }
        }
        if (!unmatched.isEmpty() && a.size() == b.size() && hasChangedKey(unmatched, others.keySet())) {
            return new Difference(Severity.CHANGED, "", "its keys change; give their class a converter or @JsonValue");
        }
        if (b.size() > a.size() || b.size() < a.size() && missing > 0) return worst.orWorse(resized(a.size(), b.size()), "");
        if (unmatched.isEmpty()) return worst.orWorse(equalKeys(a.keySet(), others.keySet(), seen), "");
        worst = worst.orWorse(lostDigits(a, b), "");
        return worst.orWorse(missing > 0 ? new Difference(Severity.DECLARED, "", "its keys change; declare their class")
                : new Difference(Severity.IGNORED, "", "it loses a key whose value is null or empty;"
                        + " write it with @JsonInclude(content = ALWAYS), and declare the class of the keys"), "");
    }

    /** {@code equals} may compare only IDs. A loss is only logged, since the key still finds its entry. */
    private Difference equalKeys(Set<?> keys, Set<?> others, Set<Pair> seen) {
        if (keys.stream().allMatch(RoundTrip::isScalar)) return Difference.NONE;
        Map<Object, Object> copies = new HashMap<>();
        for (Object copy : others) copies.put(copy, copy);
        for (Object key : keys) {
            Difference found = compare(key, copies.get(key), seen);
            if (!found.exceeds(Severity.REGROUPED)) continue;
            return new Difference(Severity.IGNORED, "", "its keys lose what equals ignores in " + nameOf(key) + found.path
                    + "; move that into the values, add a converter, or mark a cache as transient");
        }
        return Difference.NONE;
    }

    /** Jackson writes a key with {@code toString}, and reads it with any constructor that takes a string. */
    private boolean hasChangedKey(List<Object> keys, Set<Object> copies) {
        boolean isUntyped = copies.stream().allMatch(String.class::isInstance);
        Set<String> texts = new HashSet<>();
        if (!isUntyped) copies.forEach(copy -> texts.add(text(copy)));
        return keys.stream().filter(key -> key != null && !isOfJdk(key.getClass())).anyMatch(key -> {
            if (!isUntyped) return !texts.contains(text(key));
            var parts = key.getClass().getRecordComponents();
            return parts != null && parts.length == 1 && parts[0].getType() == String.class
                    && key.toString().startsWith(key.getClass().getSimpleName() + "[") && copies.contains(key.toString());
        });
    }

    private Difference fields(Object a, Object b, Set<Pair> seen) {
        Difference worst = Difference.NONE;
        Bean bean = beans.computeIfAbsent(b.getClass(), this::beanOf);
        boolean hasLostNull = false;
        boolean asksEquals = bean.needsEquals;
        String ignored = null;
        Difference fallback = Difference.NONE;
        for (Member member : bean.members) {
            Object one;
            Object other;
            try {
                one = member.field.get(a);
                other = member.field.get(b);
            } catch (IllegalAccessException e) {
                continue;
            }
            hasLostNull |= one == null && other != null;
            // An unequal member, such as any array, already explains an unequal copy.
            asksEquals = asksEquals && !isUnequal(one, other);
            Difference found = compare(one, other, seen);
            if (found == Difference.NONE || found == EMPTIED && !member.isWritten) continue;
            // A null may mean the same as its fallback, so it is refused only if a getter below shows the change.
            if (found == FILLED && member.isWritten) {
                fallback = fallback.orWorse(FALLBACK, "." + member.field.getName());
                continue;
            }
            if (!found.exceeds(Severity.IGNORED)) {
                worst = worst.orWorse(found, "." + member.field.getName());
                continue;
            }
            if (!member.isWritten && a.equals(b)) {
                // All are named, so that a cache does not hide a field that matters.
                String name = b.getClass().getSimpleName() + "." + member.field.getName();
                ignored = ignored == null ? name : ignored + ", " + name;
                continue;
            }
            // A getter of another name, or a serializer, may have written it.
            boolean isExplained = member.isWritten || found.severity == Severity.CHANGED || text(one).equals(text(other))
                    || bean.getters.stream().anyMatch(getter -> getter.isRestored && one.equals(getter.member.getValue(a)));
            worst = worst.orWorse(isExplained ? found : LOST, "." + member.field.getName());
        }
        if (ignored != null) {
            worst = worst.orWorse(new Difference(Severity.IGNORED, "",
                    "JSON does not restore " + ignored + "; give it a getter and a setter, or mark a cache as transient"), "");
        }
        // Getters decide these cases, since they may compute a value or supply a default.
        for (Getter getter : bean.getters) {
            if (!hasLostNull && !getter.isReadOnlyField) continue;
            Object one = getter.member.getValue(a);
            Object other = getter.member.getValue(b);
            if (one == null && other != null && !isEmpty(other) && !text(other).equals("null")) {
                worst = worst.orWorse(DEFAULTED, "." + getter.name);
            } else if (getter.isReadOnlyField && compare(one, other, seen).exceeds(Severity.IGNORED)) {
                worst = worst.orWorse(READ_ONLY, "." + getter.name);
            }
        }
        worst = worst.orWorse(fallback, "");
        return asksEquals && isUnequal(a, b) ? worst.orWorse(unexplained(a, b, bean), "") : worst;
    }

    private static boolean isUnequal(Object a, Object b) {
        try {
            return !Objects.equals(a, b);
        } catch (RuntimeException | StackOverflowError e) {
            // A failing `equals` must not hide the differences of other fields.
            return false;
        }
    }

    /** Judges a difference that only {@code equals} sees, as in the transient fields of Guava's multimaps. */
    private Difference unexplained(Object a, Object b, Bean bean) {
        String name = b.getClass().getSimpleName();
        // If the copy writes the same contents, a converter may have restored elements that merely lack `equals`.
        if (bean.members.isEmpty() && (text(a).equals(text(Map.of()))
                || !Arrays.equals(text(a).chars().sorted().toArray(), text(b).chars().sorted().toArray()))) {
            return new Difference(Severity.CHANGED, "",
                    "JSON lacks the contents of " + name + "; add a converter, or use a plain Map or List");
        }
        return new Difference(Severity.IGNORED, "",
                name + " does not equal its copy; add a converter, or leave transient and ignored fields out of equals");
    }

    private Bean beanOf(Class<?> type) {
        BeanDescription bean = mapper.getSerializationConfig().introspect(mapper.constructType(type));
        Set<String> written = new HashSet<>();
        bean.findProperties().forEach(property -> written.add(property.getInternalName()));
        Set<String> ignored = new HashSet<>(bean.getIgnoredPropertyNames());
        var ignorals = mapper.getSerializationConfig().getDefaultPropertyIgnorals(type, bean.getClassInfo());
        if (ignorals != null) ignored.addAll(ignorals.getIgnored());
        BeanDescription reading = mapper.getDeserializationConfig().introspect(mapper.constructType(type));
        reading.findProperties();
        ignored.addAll(reading.getIgnoredPropertyNames());
        List<Field> fields = Fields.of(type, Object.class).stream()
                .filter(field -> isState(field) && field.trySetAccessible()).toList();
        fields.stream().filter(RoundTrip::isIgnoredByHelper).forEach(field -> ignored.remove(field.getName()));
        List<Getter> getters = new ArrayList<>();
        getters.add(new Getter("*", bean.findAnyGetter(), true, false));
        for (BeanPropertyDefinition property : bean.findProperties()) {
            if (ignorals != null && ignorals.findIgnoredForSerialization().contains(property.getName())) continue;
            String name = property.getInternalName();
            boolean isReadOnly = ignored.contains(name) && fields.stream().anyMatch(field -> field.getName().equals(name));
            getters.add(new Getter(name, property.getAccessor(), property.couldDeserialize(), isReadOnly));
        }
        getters.removeIf(getter -> getter.member == null
                || !(getter.member.getMember() instanceof AccessibleObject member && member.trySetAccessible()));
        List<Member> members = fields.stream().filter(field -> !ignored.contains(field.getName()))
                .map(field -> new Member(field, written.contains(field.getName()))).toList();
        return new Bean(members, getters, definesEquals(type) && members.size() < Fields.of(type, Object.class).size());
    }

    /** Jackson ignores a whole property for one method, such as {@code isError()} beside a {@code String error}. */
    private static boolean isIgnoredByHelper(Field field) {
        if (field.getType() == boolean.class || field.getType() == Boolean.class) return false;
        var accessors = Arrays.stream(field.getDeclaringClass().getDeclaredMethods())
                .filter(method -> method.getName().replaceFirst("^(is|get)", "").equalsIgnoreCase(field.getName())).toList();
        return accessors.size() > 1 && accessors.stream().allMatch(
                method -> method.isAnnotationPresent(JsonIgnore.class) == (method.getReturnType() == boolean.class))
                && accessors.stream().anyMatch(method -> method.getReturnType() == boolean.class);
    }

    private static boolean definesEquals(Class<?> type) {
        try {
            return type.getMethod("equals", Object.class).getDeclaringClass() != Object.class;
        } catch (NoSuchMethodException e) {
            return false;
        }
    }
}
