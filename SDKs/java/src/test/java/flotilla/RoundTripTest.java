package flotilla;

import static flotilla.Fixtures.MOMENT;
import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.eventually;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.outputOf;
import static flotilla.Fixtures.result;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.annotation.JsonValue;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.DecimalNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.type.TypeFactory;
import java.io.File;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.file.Path;
import java.time.DayOfWeek;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.BitSet;
import java.util.Comparator;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.PriorityQueue;
import java.util.Properties;
import java.util.Queue;
import java.util.Random;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.UUID;
import java.util.concurrent.locks.ReentrantLock;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class RoundTripTest {
    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "kind")
    @JsonSubTypes({@JsonSubTypes.Type(value = Card.class, name = "card"), @JsonSubTypes.Type(value = Cash.class, name = "cash")})
    private sealed interface Payment permits Card, Cash {}

    private record Card(BigDecimal amount) implements Payment {}

    private record Cash(BigDecimal amount) implements Payment {}

    private interface Shape {}

    private record Square(int side) implements Shape {}

    private record Drawing(List<Shape> shapes) {}

    private record Box<T>(T content, int count) {}

    private record User(Set<String> roles) {}

    private record Secret(String text) {
        @JsonCreator(mode = JsonCreator.Mode.DELEGATING)
        Secret {}

        @JsonValue
        String masked() {
            return "***";
        }
    }

    static class Animal {
        public String name = "Rex";
        public int[] weights = {1, 2};
        private final ReentrantLock lock = new ReentrantLock();
        private transient String cache;
        @JsonIgnore
        public String note;
        private String owner;
    }

    static final class Dog extends Animal {
        public boolean barks = true;
    }

    private static final class Money {
        final long cents;

        Money(long cents) {
            this.cents = cents;
        }
    }

    private static <T> String refusal(TypeRef<T> type, T value) {
        return outputOf(w -> {
            var error = assertThrows(FlotillaException.class, () -> w.step("make", type, step -> value));
            assertEquals(ErrorCode.UNENCODABLE, error.code());
            return error.getMessage();
        });
    }

    @Test
    void aResultThatWouldComeBackChangedIsRefusedByItsField() {
        var owned = new Animal();
        owned.owner = "Ann";
        assertContains("at [1]: Dog becomes Animal", refusal(TypeRef.listOf(Animal.class), List.of(new Animal(), new Dog())));
        assertContains("at .owner: its JSON lacks it", refusal(TypeRef.of(Animal.class), owned));
        assertContains("at .content.text", refusal(new TypeRef<Box<Secret>>() {}, new Box<>(new Secret("x"), 1)));
        assertContains("at [key]: it loses digits",
                refusal(TypeRef.mapOf(String.class, Object.class), Map.of("a", new BigDecimal("0.12345678901234567891"))));
        assertContains("lacks its comparator",
                refusal(new TypeRef<TreeSet<String>>() {}, new TreeSet<>(String.CASE_INSENSITIVE_ORDER)));
        assertContains("lacks its flags", refusal(TypeRef.of(Pattern.class), Pattern.compile("a", Pattern.DOTALL)));
        try (var lines = new Fixtures.Lines()) {
            assertContains("at .shapes[0]: Shape is abstract",
                    refusal(TypeRef.of(Drawing.class), new Drawing(List.of(new Square(1)))));
            assertContains("step 'make' has the abstract type", lines.all.toString());
        }
    }

    @Test
    void locksCachesAndPlainJsonAreNotRefused() {
        var animal = new Animal();
        animal.cache = "x";
        animal.note = "y";
        try (var lines = new Fixtures.Lines()) {
            assertEquals("Rex null {a={side=1}}", outputOf(w -> {
                w.checkpoint("total", new BigDecimal("12345678901234567.80"));
                Animal back = w.step("animal", Animal.class, step -> animal);
                return back.name + " " + back.note + " " + w.step("any", Object.class, step -> Map.of("a", new Square(1)));
            }));
            assertContains("Square becomes LinkedHashMap", lines.all.toString());
        }
    }

    @Test
    void clientsAndWorkflowCodeRefuseChangedValues() {
        Workflow<Animal, Animal> breed = Workflow.of("breed", 1, Animal.class, Animal.class, (animal, w) -> new Dog());
        try (Node node = node(breed).open()) {
            var error = assertThrows(FlotillaException.class, () -> node.start(breed, "dog", new Dog()));
            assertContains("Dog becomes Animal", error.getMessage());
            error = failure(ErrorCode.FAILED, node.start(breed, "animal", new Animal()).thenCompose(Run::result));
            assertContains("the output would not come back equal", error.getMessage());
        }
    }

    private static Workflow<Void, String> granting(Object checkpoint, String... roles) {
        return workflow("grant", w -> {
            var user = new User(new LinkedHashSet<>(List.of(roles)));
            w.checkpoint("animal", checkpoint);
            w.map(List.of(user), each -> w.step("grant", Integer.class, step -> 1));
            w.map(Set.of(user), each -> w.step("revoke", Integer.class, step -> 1));
            w.sleep(MOMENT);
            w.emit("waits");
            return w.receive(WORD);
        });
    }

    @Test
    void aReplayAcceptsAnEqualSetAndAValueThatWasRecordedBeforeItWasRefused(@TempDir Path data) {
        try (Node node = Node.builder().data(data).add(granting(new Animal(), "read", "write").strict()).open()) {
            start(node, granting(null)).stream("progress", String.class).iterator().next();
        }
        var owned = new Animal();
        owned.owner = "Ann";
        Workflow<Void, String> changed = granting(owned, "write", "read").strict();
        try (Node node = Node.builder().data(data).add(changed).open()) {
            Run<String> run = node.run(changed, "grant");
            get(run.signal(WORD, "done"));
            eventually(() -> get(run.describe()).status() != RunStatus.RUNNING);
            assertEquals(RunStatus.COMPLETED, get(run.describe()).status(), get(run.describe()).json().toString());
        }
    }

    @Test
    void aStartIsRepeatedWithAnEqualSetAndAnOrderedSetKeepsItsOrder() {
        Workflow<User, String> roles = Workflow.of("roles", 1, User.class, String.class, (user, w) -> "" + user.roles());
        try (Node node = node(roles).open()) {
            for (List<String> order : List.of(List.of("b", "a"), List.of("a", "b"))) {
                var user = new User(new LinkedHashSet<>(order));
                assertEquals("[b, a]", get(node.start(roles, "ordered", user).thenCompose(Run::result)));
            }
            failure(ErrorCode.CONFLICT, node.start(roles, "ordered", new User(Set.of("a", "c"))));
            var unordered = new User(new HashSet<>(List.of("a", "q", "b")));
            assertEquals("[a, b, q]", get(node.start(roles, "unordered", unordered).thenCompose(Run::result)));
        }
    }

    @Test
    void anIntegerTakesAWholeNumberWithAFractionAndADecimalKeepsItsScale() {
        var values = new Values(new JacksonCodec());
        var type = new TypeRef<Box<BigDecimal>>() {};
        assertEquals(new Box<>(new BigDecimal("100.00"), 300),
                values.result(Json.parse("{\"content\":100.00,\"count\":3.0e2}"), type));
        for (String count : List.of("1.5", "1e99", "1e999999999", "\"1\"")) {
            assertThrows(FlotillaException.class, () -> values.result(Json.parse("{\"count\":" + count + "}"), type));
        }
    }

    @Test
    void aConverterTakesAClassInsideAnotherValue() {
        var codec = new JacksonCodec().withConverter(Money.class, Long.class, money -> money.cents, Money::new);
        Workflow<Void, String> pay = workflow("pay",
                w -> w.step("price", TypeRef.listOf(Money.class), step -> List.of(new Money(7))).get(0).cents);
        try (Node node = node(pay).codec(codec).replayAlways(true).open()) {
            assertEquals("7", result(node, pay));
        }
    }

    private static <T> String warnings(TypeRef<T> type, T value) {
        try (var lines = new Fixtures.Lines()) {
            new Values(new JacksonCodec()).ofStep(value, type, "make");
            return String.join("\n", lines.all.stream().filter(line -> line.contains("would not come back")).toList());
        }
    }

    @Test
    void aDecimalAtAnyDepthOfAnObjectDoesNotLoseDigitsSilently() {
        var amount = new BigDecimal("1.123456789012345678");
        for (Object part : List.of(new Box<>(amount, 1), new BigDecimal[] {amount}, java.util.Optional.of(amount),
                Map.of(1L, amount))) {
            assertContains("it loses digits", refusal(TypeRef.mapOf(String.class, Object.class), Map.of("p", part)));
        }
        assertContains("Box becomes", warnings(Values.ANY, new Box<>(List.of(new BigDecimal("1.50"), 0.1f), 1)));
    }

    static final class Answer {
        public int id;
        private String error;

        public String getError() {
            return error;
        }

        public void setError(String error) {
            this.error = error;
        }

        @JsonIgnore
        public boolean isError() {
            return error != null;
        }
    }

    @Test
    void anIgnoredHelperDoesNotExemptTheFieldOfItsName() {
        var answer = new Answer();
        assertEquals("", warnings(TypeRef.of(Answer.class), answer));
        answer.setError("declined");
        assertContains("at .error", refusal(TypeRef.of(Answer.class), answer));
    }

    @Test
    void theLostStateOfAnSqlExceptionIsADifference() {
        var found = new JacksonCodec().roundTrip.between(new java.sql.SQLException("dup", "23505"), new java.sql.SQLException("dup"));
        assertContains("SQLException", found.text());
    }

    @Test
    void aTreeDoesNotLoseDigitsOrScaleSilently() {
        var type = TypeRef.of(JsonNode.class);
        var tree = JsonNodeFactory.instance.objectNode().put("a", 1L).put("b", 0.1f).put("c", new BigDecimal("1.5"));
        assertEquals("", warnings(type, tree));
        tree.putArray("d").add(new BigDecimal("0.12345678901234567891"));
        assertContains("at [key][0]: it loses digits", refusal(type, tree));
        assertContains("it loses digits", refusal(Values.ANY, tree));
        assertContains("its scale changes", warnings(type, new DecimalNode(new BigDecimal("1.50"))));
    }

    @SuppressWarnings("serial")
    static final class Page extends ArrayList<String> {
        public String next;
    }

    @Test
    void aCollectionDoesNotLoseItsOwnFieldSilently() {
        var page = new Page();
        assertEquals("", warnings(TypeRef.of(Page.class), page));
        page.next = "token";
        assertContains("at .next", refusal(TypeRef.of(Page.class), page));
        assertContains("at .next", warnings(TypeRef.listOf(String.class), page));
    }

    @Test
    void aCollectionIsRefusedOnlyIfItsCopyWouldAnswerDifferently() {
        var type = TypeRef.mapOf(String.class, String.class);
        var reversed = new TreeMap<String, String>(Comparator.reverseOrder());
        reversed.put("ETag", "1");
        assertContains("does not sort", warnings(type, reversed));
        var headers = new TreeMap<String, String>(String.CASE_INSENSITIVE_ORDER);
        headers.put("ETag", "1");
        assertContains("ignores case", refusal(type, headers));
        assertContains("ignores case", refusal(type, java.util.Collections.unmodifiableMap(headers)));
        assertContains("ignores case", refusal(new TypeRef<Set<String>>() {}, headers.keySet()));
        var queue = new PriorityQueue<>(List.of(1, 5, 2));
        assertEquals("", warnings(new TypeRef<PriorityQueue<Integer>>() {}, queue));
        assertContains("priorities", refusal(new TypeRef<Queue<Integer>>() {}, queue));
        var defaults = new Properties();
        defaults.put("a", "1");
        assertEquals("", warnings(TypeRef.of(Properties.class), defaults));
        assertContains("defaults", refusal(TypeRef.of(Properties.class), new Properties(defaults)));
    }

    static class Account {
        public int id;

        @Override
        public boolean equals(Object other) {
            return other instanceof Account account && account.id == id;
        }

        @Override
        public int hashCode() {
            return id;
        }
    }

    static final class Gold extends Account {
        public int limit = 9;
    }

    @Test
    void anEqualIdDoesNotHideASubclassInASet() {
        assertContains("Gold becomes Account", refusal(new TypeRef<Set<Account>>() {}, Set.of(new Gold())));
    }

    @Test
    void aChangedValueOfTheJdkIsRefused() {
        assertContains("BitSet", refusal(TypeRef.of(BitSet.class), BitSet.valueOf(new long[] {5})));
        assertEquals("", warnings(new TypeRef<Map.Entry<String, Animal>>() {}, Map.entry("a", new Animal())));
    }

    @Test
    void aRelativePathIsLoggedOnceForEachType() {
        var values = new Values(new JacksonCodec());
        try (var lines = new Fixtures.Lines()) {
            for (int i = 0; i < 2; i++) {
                values.ofStep(Path.of("a"), TypeRef.of(Path.class), "path");
                values.ofStep(new File("a"), TypeRef.of(File.class), "file");
            }
            assertEquals(2, lines.all.stream().filter(line -> line.contains("becomes absolute")).count());
        }
    }

    @Test
    void aMapWhoseKeysCannotBeDecodedIsLoggedBeforehand() {
        for (TypeRef<?> type : List.of(TypeRef.mapOf(Square.class, String.class),
                new TypeRef<Box<Optional<Map<Square, String>>>>() {})) {
            try (var lines = new Fixtures.Lines()) {
                new Values(new JacksonCodec()).warnOf(type, "the result of step", "make");
                assertContains("Square", lines.all.toString());
            }
        }
    }

    private record Sample(JavaType type, Object value) {}

    private static final TypeFactory TYPES = TypeFactory.defaultInstance();

    /** A sample with a {@code Secret} is the only kind that JSON changes. */
    private static Sample sample(Random random, int depth) {
        if (depth == 0) {
            var decimal = new BigDecimal(new BigInteger(90, random), 1 + random.nextInt(30));
            List<Object> leaves = List.of("é\0\"😀", "", random.nextLong(), random.nextInt(), random.nextDouble(), 2.0,
                    random.nextFloat(), true, decimal, new BigDecimal("100.00"), new BigInteger(63, random),
                    Instant.ofEpochSecond(random.nextInt(), random.nextInt(1_000_000_000)), Duration.ofNanos(random.nextLong()),
                    new UUID(random.nextLong(), 1), DayOfWeek.FRIDAY, new Card(decimal), new Cash(decimal), new Square(1),
                    new Secret("x"));
            Object leaf = leaves.get(random.nextInt(leaves.size()));
            return new Sample(TYPES.constructType(leaf instanceof Payment ? Payment.class : leaf.getClass()), leaf);
        }
        Sample inner = sample(random, random.nextInt(depth));
        Object value = inner.value;
        return switch (random.nextInt(5)) {
            case 0 -> new Sample(TYPES.constructCollectionType(List.class, inner.type), Arrays.asList(value, value));
            case 1 -> new Sample(TYPES.constructCollectionType(Set.class, inner.type), Set.of(value));
            case 2 -> new Sample(TYPES.constructMapType(Map.class, TYPES.constructType(Long.class), inner.type),
                    Map.of(random.nextLong(), value));
            case 3 -> new Sample(TYPES.constructParametricType(Optional.class, inner.type), Optional.of(value));
            default -> new Sample(TYPES.constructParametricType(Box.class, inner.type), new Box<>(value, 1));
        };
    }

    @Test
    void aGeneratedValueComesBackEqualOrIsRefused() {
        long seed = Long.getLong("flotilla.seed", System.nanoTime());
        System.out.println("seed " + seed);
        var random = new Random(seed);
        List<Sample> samples = new ArrayList<>();
        for (int i = 0; i < 300; i++) samples.add(sample(random, random.nextInt(5)));
        Workflow<Void, String> carry = workflow("carry", w -> samples.stream().filter(sample -> {
            boolean isMasked = sample.value.toString().contains("Secret");
            try {
                @SuppressWarnings("unchecked")
                var type = (TypeRef<Object>) TypeRef.ofType(sample.type);
                return !w.step("carry", type, step -> sample.value).equals(sample.value);
            } catch (FlotillaException e) {
                return !isMasked || e.code() != ErrorCode.UNENCODABLE;
            }
        }).toList());
        try (Node node = node(carry).open()) {
            Run<String> run = start(node, carry);
            RunInfo end = Fixtures.settled(run);
            assertEquals(RunStatus.COMPLETED, end.status(), end.reason().orElse(""));
            assertEquals("[]", get(run.result()));
        }
    }
}
