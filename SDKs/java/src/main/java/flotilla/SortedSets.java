package flotilla;

import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.JavaType;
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
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Sorts the sets whose order differs between processes: those of {@code Set.of}, and a {@code HashSet} of enums. The
 * JSON of a value can be the key of a branch, which must be the same in every replay. Other sets keep their order,
 * because recorded keys depend on it.
 */
@SuppressWarnings("serial")
final class SortedSets extends BeanSerializerModifier {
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
                return isUnstable(set) ? sorted(set) : set;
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

    private static boolean isUnstable(Set<?> set) {
        return set.size() > 1 && (set.getClass().getName().startsWith("java.util.ImmutableCollections$")
                || set.getClass() == HashSet.class && set.iterator().next() instanceof Enum);
    }

    private List<?> sorted(Set<?> set) {
        Map<Object, String> texts = new IdentityHashMap<>();
        List<Object> list = new ArrayList<>(set);
        for (Object element : list) texts.put(element, mapper.valueToTree(element).toString());
        list.sort(Comparator.comparing(texts::get));
        return list;
    }
}
