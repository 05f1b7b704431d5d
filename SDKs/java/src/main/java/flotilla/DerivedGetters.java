package flotilla;

import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.deser.BeanDeserializerBuilder;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.SettableBeanProperty;
import com.fasterxml.jackson.databind.deser.impl.SetterlessProperty;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * Keeps Jackson from adding to a collection that a getter computes. USE_GETTERS_AS_SETTERS must stay on, since a
 * getter may be the only way to a field. So a getter counts as derived if every field is restored without it.
 */
@SuppressWarnings("serial")
final class DerivedGetters extends BeanDeserializerModifier {
    @Override
    public BeanDeserializerBuilder updateBuilder(
            DeserializationConfig config, BeanDescription bean, BeanDeserializerBuilder builder) {
        List<SettableBeanProperty> getters = new ArrayList<>();
        Set<String> restored = new HashSet<>();
        for (BeanPropertyDefinition definition : bean.findProperties()) {
            SettableBeanProperty property = builder.findProperty(definition.getFullName());
            if (property instanceof SetterlessProperty) {
                getters.add(property);
            } else if (property != null && definition.couldSerialize()) {
                restored.add(definition.getInternalName());
            }
        }
        if (getters.isEmpty()) return builder;
        if (Fields.of(bean.getBeanClass(), Object.class).stream().allMatch(field -> restored.contains(field.getName()))) {
            for (SettableBeanProperty getter : getters) {
                builder.removeProperty(getter.getFullName());
                builder.addIgnorable(getter.getName());
            }
        }
        return builder;
    }
}
