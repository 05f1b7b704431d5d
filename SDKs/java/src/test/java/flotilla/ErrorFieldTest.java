package flotilla;

import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.Test;

@SuppressWarnings("serial")
class ErrorFieldTest {
    private interface Code {}

    private enum CardCode implements Code { EXPIRED { }, STOLEN }

    private record Data(String message, BigInteger amount) {}

    private static class Refused extends RuntimeException {
        Object detail;
        Code code;

        Refused(String message) {
            super(message);
        }
    }

    private static final class Blocked extends Refused {
        Optional<String> hint = Optional.empty();
        Optional<String> unset;
        Json body;
        Code reason;
        int status;

        Blocked() {
            super("blocked \ud83d");
        }
    }

    private static final class Missing extends Refused {
        final String sku;

        Missing(String sku) {
            super("no " + sku);
            this.sku = sku;
        }
    }

    private static final class Prefixed extends RuntimeException {
        Prefixed(String sku) {
            super("no " + sku);
        }
    }

    private static final class Denied extends Refused {
        public String token = "secret";

        Denied() {
            super("denied");
        }
    }

    private record Masked(@JsonIgnoreProperties("token") Denied error) {}

    private record Causeless(@JsonIgnoreProperties("cause") Refused error) {}

    private record Row(@JsonIgnoreProperties("stackTrace") Missing error) {}

    private static final class Batch extends Refused {
        List<Missing> all;
        Map<String, Row> rows;
        Throwable first;
        List<Batch> parts;
        Masked masked;
        Causeless causeless;
        Missing reason;
        Prefixed prefixed;
        IllegalStateException unregistered;

        Batch() {
            super("batch");
        }
    }

    private static final ExceptionType<Refused> REFUSED = ExceptionType.of(Refused.class, Refused::new);

    private static Refused carried(Refused error, ExceptionType<Refused> type) {
        StepAction charge = step -> {
            throw error;
        };
        Workflow<Void, String> pay = workflow("pay", w -> {
            throw assertThrows(error.getClass(), () -> w.step("charge", charge));
        });
        try (Node node = node(pay, type).replayAlways(true).open()) {
            return assertInstanceOf(error.getClass(), failure(ErrorCode.FAILED, start(node, pay).result()).getCause());
        }
    }

    @Test
    void onlyTheFieldThatTheEngineCannotParseIsLost() {
        for (Object detail : List.of(List.of("\ud83d"), BigInteger.TWO.pow(70), new BigDecimal("1e999"),
                Json.parse("[{\"a\":1,\"a\":2}]"), Json.parse(new byte[] {'"', (byte) 0xE9, '"'}),
                Json.parse("[".repeat(200) + "]".repeat(200)))) {
            var error = new Blocked();
            error.detail = detail;
            error.status = 502;
            try (var lines = new Fixtures.Lines()) {
                var copy = (Blocked) carried(error, REFUSED);
                assertNull(copy.detail);
                assertEquals(502, copy.status);
                assertContains("Refused.detail is not recorded", lines.all.toString());
            }
        }
    }

    @Test
    void unusualJsonThatTheEngineParsesIsKept() {
        var error = new Blocked();
        error.detail = List.of("\ud83d\ude00", new BigInteger("18446744073709551615"), new BigDecimal("2e23").toBigInteger());
        error.body = Json.parse("[".repeat(110) + "]".repeat(110));
        var copy = (Blocked) carried(error, REFUSED);
        assertEquals(error.detail, copy.detail);
        assertEquals(error.body, copy.body);
    }

    @Test
    void dataThatTheEngineCannotParseKeepsItsException() {
        BigInteger huge = BigInteger.TWO.pow(70);
        assertEquals("no null", carried(new Refused("no"), ExceptionType.of(Refused.class, Data.class,
                error -> new Data("no", huge), data -> new Refused(data.message + " " + data.amount))).getMessage());
        assertEquals("no?", carried(new Refused("no\ud83d"),
                ExceptionType.of(Refused.class, String.class, Refused::getMessage, Refused::new)).getMessage());
        assertEquals("null", carried(new Refused("no"),
                ExceptionType.of(Refused.class, BigInteger.class, error -> huge, data -> new Refused("" + data))).getMessage());
    }

    @Test
    void aSubclassTellsAnEmptyFieldFromANullOne() {
        var error = new Blocked();
        error.body = Json.NULL;
        var copy = (Blocked) carried(error, REFUSED);
        assertEquals(Optional.empty(), copy.hint);
        assertEquals(Json.NULL, copy.body);
        assertNull(copy.unset);
    }

    @Test
    void anEnumBehindAnInterfaceComesBack() {
        var base = new Refused("no");
        base.code = CardCode.EXPIRED;
        var error = new Blocked();
        error.reason = CardCode.STOLEN;
        try (var lines = new Fixtures.Lines()) {
            assertEquals(CardCode.EXPIRED, carried(base, REFUSED).code);
            assertEquals(CardCode.STOLEN, ((Blocked) carried(error, REFUSED)).reason);
            assertEquals(List.of(), lines.all.stream().filter(line -> line.contains("not recorded")).toList());
        }
    }

    @Test
    void aRegisteredExceptionInAFieldComesBackAsItself() {
        var error = new Batch();
        error.all = List.of(new Missing("q"));
        error.rows = Map.of("a", new Row(new Missing("q")));
        error.first = new Missing("q").initCause(new Refused("why"));
        error.unregistered = new IllegalStateException("state");
        try (var lines = new Fixtures.Lines()) {
            var copy = (Batch) carried(error, REFUSED);
            for (Throwable held : List.of(copy.all.get(0), copy.rows.get("a").error, copy.first)) {
                assertEquals("no q", held.getMessage());
                assertEquals("q", assertInstanceOf(Missing.class, held).sku);
            }
            assertInstanceOf(Refused.class, copy.first.getCause());
            assertEquals("state", copy.unregistered.getMessage());
            assertEquals(List.of(), lines.all.stream().filter(line -> line.contains("the field")).toList());
        }
    }

    @Test
    void anExceptionThatHoldsItselfKeepsItsOtherFields() {
        var error = new Batch();
        error.first = error;
        error.detail = "kept";
        assertEquals("kept", carried(error, REFUSED).detail);
    }

    @Test
    void anUnregisteredExceptionWhoseMessageChangesInAFieldIsLogged() {
        var error = new Batch();
        error.prefixed = new Prefixed("q");
        try (var lines = new Fixtures.Lines()) {
            carried(error, REFUSED);
            assertContains("another message", lines.all.toString());
        }
    }

    @Test
    void exceptionsThatPointBackAtTheirBatchAreRecorded() {
        var error = new Batch();
        error.parts = new ArrayList<>();
        for (int i = 0; i < 30; i++) {
            error.parts.add(new Batch());
            error.parts.get(i).first = error;
            error.parts.get(i).reason = new Missing("q");
        }
        assertEquals("q", ((Batch) carried(error, REFUSED)).parts.get(29).reason.sku);
    }

    @Test
    void aMemberThatItsPropertyExcludesIsNotRecorded() {
        var error = new Batch();
        error.masked = new Masked(new Denied());
        assertEquals(-1, new Errors(new Values(new JacksonCodec()), List.of(REFUSED)).describe(error).toString().indexOf("secret"));
    }

    @Test
    void aCauseThatItsPropertyExcludesIsNotRecorded() {
        var error = new Batch();
        error.causeless = new Causeless(new Refused("declined"));
        error.causeless.error.initCause(new Refused("secret"));
        String recorded = new Errors(new Values(new JacksonCodec()), List.of(REFUSED)).describe(error).toString();
        assertContains("declined", recorded);
        assertEquals(-1, recorded.indexOf("secret"));
    }
}
