package flotilla;

import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.outputOf;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonInclude;
import java.io.IOException;
import java.math.BigDecimal;
import java.time.DateTimeException;
import java.time.format.DateTimeParseException;
import java.util.Collection;
import java.util.Date;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.junit.jupiter.api.Test;

@SuppressWarnings("serial")
class LoggedChangeTest {
    private record Tags(Set<String> all) {}

    private record Buffer(java.nio.ByteBuffer bytes) {}

    @JsonInclude(JsonInclude.Include.NON_EMPTY)
    private record Patch(String note) {}

    private record Amount(Object value) {}

    private record Outcome(Exception error, Date day) {}

    private static final class Overdrawn extends RuntimeException {
        Object amount = new BigDecimal("0.12345678901234567890123");
    }

    private static final class Account {
        public Set<String> owners = Set.of("Ann", "Bob");
        private int hash;
        private int balance;

        @Override
        public boolean equals(Object other) {
            return other instanceof Account account && owners.equals(account.owners);
        }

        @Override
        public int hashCode() {
            return hash = owners.hashCode();
        }
    }

    /** Like Guava's multimaps. */
    private static class Bag {
        transient List<?> items = List.of();

        Bag with(Object item) {
            items = List.of(item);
            return this;
        }

        public boolean isEmpty() {
            return items.isEmpty();
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof Bag bag && items.equals(bag.items);
        }

        @Override
        public int hashCode() {
            return items.hashCode();
        }
    }

    private static final class NamedBag extends Bag {
        public String name = "gifts";
    }

    private record Order(Bag bag, Collection<String> tags, byte[] scan) {}

    private static final class Rejected extends RuntimeException {
        Comparable<String> rank = "first";
    }

    static final class Sku {
        public final String id;
        public String label;

        public Sku(String id) {
            this.id = id;
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof Sku sku && id.equals(sku.id);
        }

        @Override
        public int hashCode() {
            return id.hashCode();
        }

        @Override
        public String toString() {
            return id;
        }
    }

    private static class Price {
        public int cents;

        int total() {
            return cents;
        }
    }

    private record Offer(Price price, Map<Sku, Integer> stock) {}

    private static String logOfOffer(Price price, Map<Sku, Integer> stock) {
        return logOfResult(new Offer(price, stock), new JacksonCodec());
    }

    private static String logOfResult(Object value, JacksonCodec codec) {
        try (var lines = new Fixtures.Lines()) {
            new Values(codec).ofStep(value, TypeRef.of(value.getClass()), "read");
            return String.join("\n", lines.all.stream().filter(line -> line.contains("step 'read'")).toList());
        }
    }

    private static String logOf(RuntimeException error, ExceptionType<?> type) {
        StepAction action = step -> {
            throw error;
        };
        try (var lines = new Fixtures.Lines()) {
            outputOf(w -> assertThrows(type.type, () -> w.step("fail", action)), type);
            return lines.all.toString();
        }
    }

    @Test
    void aClassThatLosesAllItsContentsIsRefused() {
        var order = new Order(new Bag().with("kettle"), null, null);
        assertContains("at .bag: JSON lacks the contents of Bag; add a converter",
                assertThrows(FlotillaException.class, () -> logOfResult(order, new JacksonCodec())).getMessage());
        assertEquals("", logOfResult(new Order(new Bag(), List.of("a"), new byte[1]), new JacksonCodec()));
    }

    @Test
    void anEmptyInitialStateThatStopsSortingIsLogged() {
        try (var lines = new Fixtures.Lines()) {
            DurableObject.of("tags", 1, Tags.class, new Tags(new java.util.TreeSet<>())).describe(new Values(new JacksonCodec()));
            assertContains("at .all: its copy does not sort", lines.all.toString());
        }
    }

    record Copied(java.util.Set<String> all) {
        Copied {
            all = java.util.Set.copyOf(all);
        }
    }

    @Test
    void aDefensiveCopyWhoseOrderDiffersBetweenProcessesIsLogged() {
        assertContains("another order", logOfResult(new Copied(java.util.Set.of("a", "b")), new JacksonCodec()));
    }

    record Shared(java.util.List<String> names) {}

    record Stacked(java.util.Queue<String> names) {}

    @Test
    void aCollectionThatLosesItsThreadSafetyOrItsOrderOfRemovalIsLogged() {
        assertContains("not thread-safe", logOfResult(new Shared(new java.util.concurrent.CopyOnWriteArrayList<>()), new JacksonCodec()));
        var stack = java.util.Collections.asLifoQueue(new java.util.ArrayDeque<String>());
        assertContains("first-in", logOfResult(new Stacked(stack), new JacksonCodec()));
    }

    record Days(java.util.Set<java.time.DayOfWeek> open) {}

    @Test
    void anEnumSetThatStopsSortingIsLogged() {
        assertContains("does not sort", logOfResult(new Days(java.util.EnumSet.of(java.time.DayOfWeek.FRIDAY)), new JacksonCodec()));
    }

    @Test
    void aJdkValueWhoseStateIsNotInItsJsonIsRefused() {
        var reversed = java.nio.ByteBuffer.allocate(4).order(java.nio.ByteOrder.LITTLE_ENDIAN);
        var future = java.util.concurrent.CompletableFuture.completedFuture("done");
        for (Object value : List.of(new java.io.StringWriter().append("text"), future, new Buffer(reversed))) {
            assertContains("add a converter",
                    assertThrows(FlotillaException.class, () -> logOfResult(value, new JacksonCodec())).getMessage());
        }
    }

    @Test
    void anEmptyValueThatBecomesNullIsLogged() {
        assertContains("at .note: an empty value becomes null", logOfResult(new Patch(""), new JacksonCodec()));
    }

    @Test
    void aDayWithoutAZoneAndAnInputThatBecomesAMapAreLogged() {
        assertContains("use a LocalDate", logOfResult(java.sql.Date.valueOf("2025-03-01"), new JacksonCodec()));
        try (var lines = new Fixtures.Lines()) {
            new Values(new JacksonCodec()).input(new Amount(new Bag().with("kettle")), TypeRef.of(Amount.class), "pay");
            assertContains("at .value: Bag becomes", lines.all.toString());
        }
    }

    @Test
    void aDifferenceThatOnlyEqualsSeesIsLogged() {
        assertContains("NamedBag does not equal its copy", logOfResult(new NamedBag().with("kettle"), new JacksonCodec()));
    }

    @Test
    void convertedContentsWithoutEqualsAreNotRefused() {
        var codec = new JacksonCodec()
                .withConverter(Bag.class, byte[].class, bag -> (byte[]) bag.items.get(0), item -> new Bag().with(item));
        assertContains("Bag does not equal its copy", logOfResult(new Bag().with(new byte[1]), codec));
    }

    @Test
    void aSetThatBecomesAListIsLoggedAndStillMatchesARepeatedStart() {
        var order = new Order(null, Set.of("a", "b"), null);
        assertContains("at .tags: a set becomes a list", logOfResult(order, new JacksonCodec()));
        var values = new Values(new JacksonCodec());
        var type = TypeRef.of(Order.class);
        assertTrue(values.holds(values.input(order, type, "ship"), order, type));
    }

    @Test
    void aFieldOfAnExceptionThatDoesNotDecodeIsLogged() {
        assertContains("Rejected.rank is not recorded",
                logOf(new Rejected(), ExceptionType.of(Rejected.class, message -> new Rejected())));
    }

    @Test
    void aChangedFieldOfAnExceptionIsLogged() {
        assertContains("Overdrawn.amount would not come back equal",
                logOf(new Overdrawn(), ExceptionType.of(Overdrawn.class, message -> new Overdrawn())));
    }

    @Test
    void changedDataOfAnExceptionIsLogged() {
        assertContains("would not come back equal at .value", logOf(new Overdrawn(),
                ExceptionType.of(Overdrawn.class, Amount.class, error -> new Amount(error.amount), data -> new Overdrawn())));
    }

    @Test
    void aSubclassThatComesBackAsItsBaseIsLogged() {
        assertContains("DateTimeParseException comes back as", logOf(new DateTimeParseException("bad", "x", 0),
                ExceptionType.of(DateTimeException.class, DateTimeException::new)));
    }

    @Test
    void anExceptionOrADateThatLosesItsClassIsLogged() {
        try (var lines = new Fixtures.Lines()) {
            var values = new Values(new JacksonCodec());
            values.ofStep(new Outcome(new IOException("lost"), null), TypeRef.of(Outcome.class), "read");
            values.ofStep(new Outcome(null, new java.sql.Date(0)), TypeRef.of(Outcome.class), "read");
            assertContains("java.io.IOException becomes java.lang.Exception", lines.all.toString());
            assertContains("java.sql.Date becomes java.util.Date", lines.all.toString());
        }
    }

    @Test
    void fieldsThatJsonAndEqualsIgnoreAreLoggedOnceAndNotRefused() {
        var account = new Account();
        account.hash = account.balance = 5;
        var type = TypeRef.of(Account.class);
        try (var lines = new Fixtures.Lines()) {
            var values = new Values(new JacksonCodec());
            values.ofStep(account, type, "read");
            values.ofStep(account, type, "again");
            assertEquals(1, lines.all.stream().filter(line -> line.contains("Account.balance")).count());
            assertTrue(values.holds(new Values(new JacksonCodec()).input(account, type, "open"), account, type));
            assertContains("the value for 'open' would not come back equal", lines.all.toString());
        }
    }

    @Test
    void anUnregisteredCauseOfARegisteredExceptionIsLogged() {
        assertContains("without its cause, a java.io.IOException", logOf(new DateTimeException("bad", new IOException()),
                ExceptionType.of(DateTimeException.class, DateTimeException::new)));
    }

    @Test
    void registeredCausesComeBackEvenFromACycle() {
        var inner = new DateTimeException("inner");
        var outer = new DateTimeException("outer", new IOException(inner));
        inner.initCause(outer);
        StepAction action = step -> {
            throw outer;
        };
        assertEquals(inner.toString(), outputOf(
                w -> String.valueOf(assertThrows(DateTimeException.class, () -> w.step("fail", action)).getCause()),
                ExceptionType.of(DateTimeException.class, DateTimeException::new)));
    }

    @SuppressWarnings("serial")
    static class Http extends DateTimeException {
        private final int code;

        Http(int code) {
            super("refused");
            this.code = code;
        }
    }

    @SuppressWarnings("serial")
    static final class Refusal extends Http {
        private final String code;

        Refusal(String code) {
            super(402);
            this.code = code;
        }
    }

    @Test
    void aLargeFieldThatHidesAnotherAndEndsInHalfAnEmojiComesBack() {
        StepAction action = step -> {
            throw new Refusal("x".repeat(35_000) + (char) 0xD83D);
        };
        assertEquals("402 35001", outputOf(w -> {
            Refusal error = assertThrows(Refusal.class, () -> w.step("fail", action));
            return ((Http) error).code + " " + error.code.length();
        }, ExceptionType.of(DateTimeException.class, DateTimeException::new)));
    }

    record Answer(com.fasterxml.jackson.databind.JsonNode error) {}

    @Test
    void aNullTreeThatBecomesANullNodeIsReported() {
        var copy = new Answer(com.fasterxml.jackson.databind.node.NullNode.getInstance());
        assertContains("NullNode", new RoundTrip(JacksonCodec.defaultMapper()).between(new Answer(null), copy).text());
    }

    @Test
    void aRecordedExceptionWhoseNameIsNotRegisteredIsFound() {
        Json cause = Json.object("type", "Renamed", "value", Json.object("message", "no"));
        var errors = new Errors(new Values(new JacksonCodec()), java.util.List.of());
        assertEquals("Renamed", errors.unknownType(Json.object("failure", Json.object("cause", cause))));
    }

    @Test
    void aBufferThatWasNotFlippedIsLogged() {
        try (var lines = new Fixtures.Lines()) {
            outputOf(w -> w.step("flipped", Buffer.class, step -> new Buffer(java.nio.ByteBuffer.allocate(8).putInt(7).flip())));
            assertTrue(lines.all.stream().noneMatch(line -> line.contains("flip()")));
            outputOf(w -> w.step("full", Buffer.class, step -> new Buffer(java.nio.ByteBuffer.allocate(4).putInt(7))));
            assertContains("at .bytes: JSON lacks the bytes before its position", lines.all.toString());
        }
    }

    private enum Tariff { FLAT {} }

    @Test
    void theWarningForAnEnumConstantWithABodyNamesItsEnum() {
        try (var lines = new Fixtures.Lines()) {
            outputOf(w -> w.step("read", Amount.class, step -> new Amount(Tariff.FLAT)));
            assertContains("Tariff becomes String", lines.all.toString());
        }
    }

    @Test
    void aKeyThatLosesAFieldWhichEqualsIgnoresIsLogged() {
        var sku = new Sku("k1");
        assertEquals("", logOfOffer(null, Map.of(sku, 1)));
        sku.label = "kettle";
        assertContains("at .stock: its keys lose what equals ignores in Sku.label", logOfOffer(null, Map.of(sku, 1)));
    }

    @Test
    void anAnonymousSubclassWithAnOverrideOrAFieldIsLogged() {
        assertContains("at .price: an anonymous subclass of Price", logOfOffer(new Price() {
            @Override
            int total() {
                return cents / 2;
            }
        }, null));
        assertContains("at .price: an anonymous subclass of Price", logOfOffer(new Price() {
            int discount = 5;
        }, null));
        assertContains("at .stock: an anonymous subclass of HashMap", logOfOffer(null, new HashMap<>() {
            @Override
            public Integer get(Object key) {
                return getOrDefault(key, 0);
            }
        }));
    }

    @Test
    void doubleBraceInitializationIsNotLogged() {
        List<Integer> parts = List.of(2, 3);
        assertEquals("", logOfOffer(new Price() {{ parts.forEach(part -> cents += part); }},
                new HashMap<>() {{ put(new Sku("k1"), parts.size()); }}));
    }
}
