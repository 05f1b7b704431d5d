package flotilla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import com.fasterxml.jackson.annotation.JsonFormat;
import java.util.List;
import org.junit.jupiter.api.Test;

@SuppressWarnings("serial")
class ForeignValueTest {
    private static final class Card extends RuntimeException {
        String reason;
        int code = 402;
        private final String key = String.valueOf(4711);

        Card(String message) {
            super(message);
        }

        @Override
        public String toString() {
            return getMessage() + " " + reason + " " + code;
        }
    }

    private enum Size { SMALL, LARGE }

    @JsonFormat(shape = JsonFormat.Shape.NUMBER)
    private enum Rank { LOW, HIGH }

    private record User(String name, User friend) {}

    private final Values values = new Values(new JacksonCodec());
    private final Errors errors = new Errors(values, List.of(ExceptionType.of(Card.class, Card::new)));

    private Throwable restored(String message, String value) {
        return errors.restoreExactly(Json.object("code", "failed", "message", "failed", "failure", Json.object("type", "Card",
                "message", message, "cause", Json.object("type", "Card", "value", Json.parse(value))))).getCause();
    }

    private static void assertWarnings(int count, String part, Runnable code) {
        try (var log = new Fixtures.Lines()) {
            code.run();
            code.run();
            assertEquals(count, log.all.stream().filter(line -> line.contains(part)).count());
        }
    }

    private Runnable reading(String json, Object expected) {
        return () -> assertEquals(expected, values.result(Json.parse(json), TypeRef.of(expected.getClass())));
    }

    @Test
    void anErrorOfAnotherLanguageKeepsItsMessageAndFields() {
        for (String value : List.of("{'reason':'old','code':7}", "{'Reason':'old','Code':7,'$pointer':true}",
                "{'reason':'old','code':7,'args':['no']}", "{'reason':'old','$added':{'code':7}}")) {
            assertWarnings(0, "Card", () -> assertEquals("no old 7", restored("no", value.replace('\'', '"')).toString()));
        }
        assertEquals("no", restored("no", "{}").getMessage());
        assertNull(restored("", "{}").getMessage());
    }

    @Test
    void aMemberThatFitsNoFieldIsLogged() {
        assertWarnings(2, "without its member", () -> assertEquals("no old 402",
                restored("no", "{\"reason\":\"old\",\"code\":\"seven\",\"bank\":1}").toString()));
    }

    @Test
    void theFieldsThatAConstructorSetsAreRecordedForOtherLanguages() {
        Json derived = errors.describe(new Card("no")).get("value").get("$derived");
        assertEquals("402", derived.get("code").toString());
        assertNull(derived.members().get("key"));
    }

    @Test
    void aNumberThatItsTypeChangesIsLogged() {
        assertWarnings(0, "reads", reading("-56", (byte) -56));
        assertWarnings(0, "reads", reading("0.1", 0.1f));
        assertWarnings(0, "reads", reading("1", Rank.HIGH));
        assertWarnings(1, "negative byte", reading("200", (byte) -56));
        assertWarnings(1, "infinite float", reading("1e300", Float.POSITIVE_INFINITY));
        assertWarnings(1, "position", reading("1", Size.LARGE));
    }

    @Test
    void anObjectOfWhichNoMemberMatchesIsLogged() {
        var empty = new User(null, null);
        assertWarnings(0, "no member", reading("{\"name\":\"a\",\"age\":1,\"friend\":{}}", new User("a", empty)));
        assertWarnings(1, "no member", reading("{\"friend\":{\"Name\":\"a\"}}", new User(null, empty)));
    }
}
