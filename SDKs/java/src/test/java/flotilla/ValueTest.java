package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.outputOf;
import static flotilla.Fixtures.result;
import static flotilla.Fixtures.workflow;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.time.DayOfWeek;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class ValueTest {
    private record Line(String item, double weight, BigDecimal price, Optional<LocalDate> due) {}

    private record Parcel(List<Line> lines, Instant at, Duration within, ZonedDateTime local, OffsetDateTime offset,
            Map<YearMonth, Long> totals, ZoneId zone, Json extra, Optional<String> none) {}

    private record Tagged(Set<String> tags, Set<DayOfWeek> days, Set<Integer> ordered) {}

    @Test
    void theKeyOfABranchSortsTheSetsWhoseOrderDiffersBetweenProcesses() {
        var tagged = new Tagged(Set.of("f", "c", "a", "e", "d", "b"),
                new HashSet<>(Set.of(DayOfWeek.SUNDAY, DayOfWeek.MONDAY, DayOfWeek.FRIDAY)),
                new LinkedHashSet<>(List.of(2, 1)));
        assertEquals("{'tags':['a','b','c','d','e','f'],'days':['FRIDAY','MONDAY','SUNDAY'],'ordered':[2,1]}",
                new Values(new JacksonCodec()).key(tagged).toString().replace('"', '\''));
    }

    @Test
    void recordsTimesAndGenericTypesKeepTheirValuesThroughAReplay() {
        var line = new Line("tea \uD83C\uDF75 \"\\\0", 2.0, new BigDecimal("12345678901234567890.12"),
                Optional.of(LocalDate.EPOCH));
        Instant at = Instant.parse("2030-01-02T03:04:00Z");
        var parcel = new Parcel(List.of(line), at.plusNanos(1), DAY, at.atZone(ZoneId.of("Europe/Paris")),
                at.atOffset(ZoneOffset.ofHours(2)), Map.of(YearMonth.of(2030, 1), Long.MAX_VALUE),
                        ZoneId.of("Asia/Tokyo"),
                Json.parse("{\"a\":[1,null,{}]}"), Optional.empty());
        var type = new TypeRef<Map<String, List<Parcel>>>() {};
        Workflow<Map<String, List<Parcel>>, Map<String, List<Parcel>>> echo = Workflow.of("echo", 1, type, type,
                (input, w) -> w.step("second", type, s -> input)
                        .equals(w.step("third", type, s -> input)) ? input : null);
        Map<String, List<Parcel>> value = Map.of("k", List.of(parcel));
        try (Node node = node(echo).replayAlways(true).open()) {
            assertEquals(value, get(node.start(echo, "e", value).thenCompose(Run::result)));
        }
    }

    @Test
    void valuesLargerThanTheBuffersArriveWhole() {
        String large = IntStream.range(0, 200_000).mapToObj(Integer::toString).collect(Collectors.joining("é"));
        assertEquals("[true, true]",
                outputOf(w -> w.map(List.of(1, 2), i -> w.step("s", String.class, s -> large).equals(large))));
    }

    @Test
    void aSignalOfAnotherTypeIsDroppedAndAnInputOfAnotherTypeFailsTheRun() {
        Workflow<Integer, String> typed =
                Workflow.of("typed", 1, Integer.class, String.class, (n, w) -> w.receive(WORD));
        try (Node node = node(typed).open()) {
            Run<String> run = get(node.start(typed, "good", 1));
            for (String json : List.of("7", "null", "{}", "\"word\"")) {
                get(run.signal(Signal.of("word", Json.class), Json.parse(json)));
            }
            assertEquals("word", get(run.result()));
            var untyped = Workflow.remote("typed", 1, String.class, String.class);
            var error = failure(ErrorCode.FAILED, node.start(untyped, "bad", "1").thenCompose(Run::result));
            assertContains("undecodableInput", error.failure().orElseThrow().type());
        }
    }

    @Test
    void anotherCodecReplacesJackson() {
        JsonCodec reversing = new JsonCodec() {
            @Override
            public byte[] encode(Object value) {
                return Json.of(new StringBuilder((String) value).reverse()).toString().getBytes(UTF_8);
            }

            @Override
            public Object decode(byte[] json, Type type) {
                return new StringBuilder(Json.parse(new String(json, UTF_8)).asText()).reverse().toString();
            }
        };
        Workflow<Void, String> word = workflow("word", w -> "abc");
        try (Node node = node(word).codec(reversing).open()) {
            assertEquals("abc", result(node, word));
            assertEquals("cba", get(node.run("word").result()).asText());
        }
    }

    @Test
    void theJsonParserAcceptsWhatJacksonAccepts() {
        long seed = Long.getLong("flotilla.seed", System.nanoTime());
        System.out.println("seed " + seed);
        var random = new Random(seed);
        var jackson = new ObjectMapper().enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS);
        String valid = "{\"a\\n\": [1, -0.5e+3, true, null, \"\\u00e9\\\"\"], \"b\": {}, \"c\": false}";
        assertEquals("é\"", Json.parse(valid).get("a\n").elements().get(4).asText());
        for (int i = 0; i < 3_000; i++) {
            var text = new StringBuilder(valid);
            text.setCharAt(random.nextInt(valid.length()), valid.charAt(random.nextInt(valid.length())));
            boolean isValid = caught(() -> jackson.readTree(text.toString()) != null).equals("true");
            assertEquals(isValid ? "true" : "INVALID_INPUT", caught(() -> Json.parse(text.toString()) != null),
                    text::toString);
        }
        assertEquals("INVALID_INPUT", caught(() -> Json.parse("[".repeat(100_000))));
    }
}
