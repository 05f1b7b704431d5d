package flotilla;

import static flotilla.Fixtures.assertContains;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.annotation.JsonAnyGetter;
import com.fasterxml.jackson.annotation.JsonAnySetter;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonProperty;
import flotilla.RoundTripTest.Animal;
import flotilla.RoundTripTest.Dog;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.Test;

/** Which beans without {@code equals} are refused. */
class BeanTest {
    static final class View {
        private String id;

        public String getRef() {
            return "r" + id;
        }
    }

    static final class Open {
        private final Map<String, Object> extra = new HashMap<>();
        private Object mData;
        private Instant hidden = Instant.EPOCH;

        public Object getData() {
            return mData;
        }

        public void setData(Object data) {
            mData = data;
        }

        @JsonAnyGetter
        Map<String, Object> additional() {
            return Map.copyOf(extra);
        }

        @JsonAnySetter
        void put(String key, Object value) {
            extra.put(key, value);
        }
    }

    @JsonInclude(JsonInclude.Include.NON_NULL)
    static final class Page {
        public Integer limit = 10;
        public List<String> tags = List.of();
        public Optional<String> cursor = Optional.empty();
        private String order;

        public String getOrder() {
            return order == null ? "name" : order;
        }
    }

    static final class Entity {
        @JsonProperty(access = JsonProperty.Access.READ_ONLY)
        public String id;
        private String label;

        @JsonProperty(access = JsonProperty.Access.READ_ONLY)
        public String getLabel() {
            if (label == null) label = "computed";
            return label;
        }
    }

    private record Two(Dog dog, Animal animal) {}

    private final Values values = new Values(new JacksonCodec());

    private void encode(Object value) {
        values.ofStep(value, TypeRef.of(value.getClass()), "make");
    }

    private void assertRefused(String text, Object value) {
        assertContains(text, assertThrows(Values.Unencodable.class, () -> encode(value)).getMessage());
    }

    @Test
    void aWriteOnlyBeanIsAcceptedWithoutADeclaredType() {
        var view = new View();
        view.id = "1";
        assertEquals("{\"ref\":\"r1\"}", values.input(view, Values.ANY, "task").toString());
        assertRefused("at .id", view);
    }

    @Test
    void aFieldBehindAGetterOfAnotherNameMayBecomePlainJson() {
        var open = new Open();
        open.put("count", 5L);
        open.setData(new BigDecimal("1.50"));
        encode(open);
    }

    @Test
    void aFieldWithoutAGetterIsRefusedWithAndWithoutADeclaredType() {
        var open = new Open();
        open.hidden = Instant.ofEpochSecond(1);
        assertRefused("at .hidden", open);
        assertThrows(Values.Unencodable.class, () -> values.input(open, Values.ANY, "task"));
    }

    @Test
    void aNullThatBecomesADefaultIsRefusedUnlessThatIsEmpty() {
        var page = new Page();
        page.tags = null;
        page.cursor = null;
        encode(page);
        page.limit = null;
        assertRefused("at .limit", page);
    }

    @Test
    void aReadOnlyPropertyIsRefusedUnlessItIsComputed() {
        var entity = new Entity();
        encode(entity);
        entity.id = "7";
        assertRefused("at .id", entity);
    }

    @Test
    void anObjectIsComparedWithEachOfItsCopies() {
        var dog = new Dog();
        assertRefused("at .animal: Dog becomes Animal", new Two(dog, dog));
    }
}
