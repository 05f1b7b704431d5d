package flotilla;

import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import com.fasterxml.jackson.databind.ser.std.StdDelegatingSerializer;
import com.fasterxml.jackson.databind.type.CollectionType;
import com.fasterxml.jackson.databind.type.TypeFactory;
import com.fasterxml.jackson.databind.util.Converter;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.EnumSet;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.Spliterator;

/** Sorts the sets of values that are compared, such as keys and inputs. Equal sets can have different orders. */
@SuppressWarnings("serial")
final class SortedSets extends BeanSerializerModifier {
    enum Kind {
        /** Those whose order differs between processes: of {@code Set.of}, and a {@code HashSet} of enums. */
        UNSTABLE,
        /** Those whose order means nothing. */
        UNORDERED,
        ALL
    }

    /** One encoding of a value. */
    static final class Pass {
        final Kind kind;
        boolean hasMetSet;

        Pass(Kind kind) {
            this.kind = kind;
        }
    }

    /** Jackson gives a converter no context. */
    static final ThreadLocal<Pass> PASS = new ThreadLocal<>();

    private final ObjectMapper mapper;

    private SortedSets(ObjectMapper mapper) {
        this.mapper = mapper;
    }

    /** Returns a copy of the mapper that sorts. */
    static ObjectMapper addedTo(ObjectMapper mapper) {
        ObjectMapper copy = mapper.copy();
        return copy.registerModule(new SimpleModule("flotilla-sets").setSerializerModifier(new SortedSets(copy)));
    }

    @Override
    public JsonSerializer<?> modifyCollectionSerializer(
            SerializationConfig config, CollectionType type, BeanDescription description, JsonSerializer<?> usual) {
        if (!type.isTypeOrSubTypeOf(Set.class) || !type.getRawClass().getName().startsWith("java.util.")) return usual;
        return new StdDelegatingSerializer(new Converter<Set<?>, Collection<?>>() {
            @Override
            public Collection<?> convert(Set<?> set) {
                if (set.size() < 2) return set;
                Pass pass = PASS.get();
                pass.hasMetSet = true;
                return applies(pass.kind, set) ? sorted(set) : set;
            }

            @Override
            public JavaType getInputType(TypeFactory types) {
                return type;
            }

            @Override
            public JavaType getOutputType(TypeFactory types) {
                return types.constructCollectionType(Collection.class, type.getContentType());
            }
        });
    }

    private static boolean applies(Kind kind, Set<?> set) {
        boolean isImmutable = set.getClass().getName().startsWith("java.util.ImmutableCollections$");
        return switch (kind) {
            case UNSTABLE -> isImmutable || set.getClass() == HashSet.class && set.iterator().next() instanceof Enum;
            // The spliterator of a view or a wrapper is that of its set.
            case UNORDERED -> !(set instanceof EnumSet) && !set.spliterator().hasCharacteristics(Spliterator.ORDERED);
            case ALL -> true;
        };
    }

    private List<?> sorted(Set<?> set) {
        Map<Object, String> texts = new IdentityHashMap<>();
        List<Object> list = new ArrayList<>(set);
        for (Object element : list) texts.put(element, String.valueOf(mapper.<JsonNode>valueToTree(element)));
        list.sort(Comparator.comparing(texts::get));
        return list;
    }
}
