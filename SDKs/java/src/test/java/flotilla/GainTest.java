package flotilla;

import static flotilla.Fixtures.assertContains;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

/** A copy may have defaults that its original no longer has. */
class GainTest {
    private static final class Account {
        @JsonInclude(content = JsonInclude.Include.NON_NULL)
        public Map<String, String> notes = new HashMap<>();
        private final Map<String, Integer> byCode = new HashMap<>(Map.of("WELCOME", 10));
        private final ObjectNode tree = JsonNodeFactory.instance.objectNode();
        private Json raw = Json.of(1);
        private String gift = "mug";
        private int visits;
        private double rate;
        @JsonIgnore
        private int level;
        private Integer limit = 1;
        private List<String> tags = List.of();

        public Integer getLimit() {
            return limit == null ? 0 : limit;
        }

        public List<String> getTags() {
            if (tags == null) tags = new ArrayList<>();
            return tags;
        }

        public Map<String, Integer> getCoupons() {
            return byCode;
        }

        public boolean isGold() {
            return level > 0;
        }
    }

    private static final class Member {
        private final List<String> all = new ArrayList<>(List.of("user"));

        public List<String> getRoles() {
            return all;
        }
    }

    private static String logOf(Consumer<Account> change) {
        var account = new Account();
        change.accept(account);
        try (var lines = new Fixtures.Lines()) {
            new Values(new JacksonCodec()).ofStep(account, TypeRef.of(Account.class), "read");
            new Values(new JacksonCodec()).ofState(account, TypeRef.of(Account.class));
            return String.join("\n", lines.all.stream().filter(line -> line.contains("come back equal")).toList());
        }
    }

    private static String refusalOf(Consumer<Account> change) {
        return assertThrows(FlotillaException.class, () -> logOf(change)).getMessage();
    }

    @Test
    void aRemovedDefaultEntryIsRefused() {
        assertContains("at .byCode: its size changes from 0 to 1", refusalOf(account -> account.byCode.clear()));
        assertEquals("", logOf(account -> account.byCode.put("SPRING", 5)));
    }

    @Test
    void aRemovedDefaultEntryIsLoggedWhereNoTypeIsDeclared() {
        var account = new Account();
        account.byCode.clear();
        try (var lines = new Fixtures.Lines()) {
            new Values(new JacksonCodec()).undeclared(account, "progress", null);
            assertContains("at .byCode", lines.all.toString());
        }
    }

    @Test
    void hiddenJsonThatBecomesItsDefaultIsRefused() {
        assertContains("at .tree", refusalOf(account -> account.tree.put("paid", true)));
        assertContains("at .raw", refusalOf(account -> account.raw = Json.of(2)));
    }

    @Test
    void aHiddenNullThatBecomesItsDefaultIsLogged() {
        assertContains("at .gift: null becomes a default", logOf(account -> account.gift = null));
    }

    @Test
    void aNullThatAGetterReplacesIsLoggedUnlessTheGetterStoresItsResult() {
        assertContains("at .limit: null becomes its getter's fallback", logOf(account -> account.limit = null));
        assertEquals("", logOf(account -> account.tags = null));
    }

    @Test
    void aNullThatARecordAccessorReplacesIsLogged() {
        record Address(String billing, String shipping) {
            @Override
            public String shipping() {
                return shipping == null ? billing : shipping;
            }
        }
        try (var lines = new Fixtures.Lines()) {
            new Values(new JacksonCodec()).input(new Address("home", null), TypeRef.of(Address.class), "ship");
            assertContains("at .shipping: null becomes its getter's fallback", lines.all.toString());
        }
    }

    @Test
    void aDroppedNullEntryIsLogged() {
        assertContains("at .notes", logOf(account -> account.notes.put("door", null)));
    }

    @Test
    void aCopyThatWritesOtherJsonIsLogged() {
        assertEquals(2, logOf(account -> account.level = 1).lines().filter(line -> line.contains("other JSON")).count());
    }

    @Test
    void aLostNumberIsSaidToNeedAGetter() {
        assertContains("give it a getter", refusalOf(account -> account.visits = 3));
        assertContains("give it a getter", refusalOf(account -> account.rate = Double.NaN));
    }

    @Test
    void aListThatGrowsIsSaidToNeedASetter() {
        assertContains("a setter", assertThrows(FlotillaException.class,
                () -> new Values(new JacksonCodec()).ofStep(new Member(), TypeRef.of(Member.class), "read")).getMessage());
    }
}
