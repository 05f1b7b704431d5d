package flotilla;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class DerivedGetterTest {
    private record Cart(List<String> items) {
        public List<String> getSorted() {
            return items.stream().sorted().toList();
        }

        public Map<String, Integer> getCounts() {
            return Map.of("items", items.size());
        }
    }

    private static class Name {
        public String text = "";

        public List<String> getWords() {
            return List.of(text.split(" "));
        }
    }

    private static final class Post {
        private final List<String> all = new ArrayList<>();

        public List<String> getTags() {
            return all;
        }
    }

    private static <T> T copy(T value, Class<T> type) throws IOException {
        var codec = new JacksonCodec();
        return type.cast(codec.decode(codec.encode(value), type));
    }

    @Test
    void aRecordWithDerivedCollectionsComesBack() throws IOException {
        var cart = new Cart(List.of("mug", "kettle"));
        assertEquals(cart, copy(cart, Cart.class));
    }

    @Test
    void aClassWithADerivedCollectionComesBack() throws IOException {
        var name = new Name();
        name.text = "Ann Lee";
        assertEquals(name.text, copy(name, Name.class).text);
    }

    @Test
    void aGetterThatIsTheOnlyWayToAFieldStillFillsIt() throws IOException {
        var post = new Post();
        post.all.add("news");
        assertEquals(post.all, copy(post, Post.class).all);
    }
}
