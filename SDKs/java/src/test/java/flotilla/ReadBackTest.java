package flotilla;

import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.outputOf;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.annotation.JsonTypeInfo;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.Calendar;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TimeZone;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class ReadBackTest {
    public record Sku(String id) {}

    interface Unnamed {}

    record Plain(int id) implements Unnamed {}

    record Due(Calendar at) {}

    record Holder(Unnamed part, Object amount) {}

    @JsonTypeInfo(use = JsonTypeInfo.Id.CLASS)
    interface Named {}

    record Coin(int cents) implements Named {}

    record Note(int euros) implements Named {}

    static final class Item {
        private final int id;
        private long used = System.nanoTime();
        private final Instant at = Instant.now();

        Item(int id) {
            this.id = id;
        }
    }

    private static RunStatus statusOf(Part<WorkflowContext, ?> code) {
        var workflow = Fixtures.workflow("test", code);
        try (Node node = node(workflow).replayAlways(true).open()) {
            return Fixtures.settled(Fixtures.start(node, workflow)).status();
        }
    }

    @Test
    void aKeyThatWouldChangeIsRefused() {
        var values = new Values(new JacksonCodec());
        for (TypeRef<?> type : List.of(TypeRef.mapOf(Sku.class, String.class), Values.ANY)) {
            assertEquals("UNENCODABLE", caught(() -> values.input(Map.of(new Sku("a"), ""), type, "stock")));
        }
    }

    @Test
    void aConverterAppliesToKeys() {
        var values = new Values(new JacksonCodec().withConverter(Sku.class, String.class, Sku::id, Sku::new)
                .withConverter(Plain.class, Integer.class, Plain::id, Plain::new));
        var type = new TypeRef<Map<Sku, Map<Plain, Integer>>>() {};
        var stock = Map.of(new Sku("null"), Map.of(new Plain(1), 2));
        assertEquals(stock, values.result(values.input(stock, type, "stock"), type));
    }

    @Test
    void anObjectKeepsItsStateIfTheNewOneWouldNotComeBack() {
        var states = List.of(new Holder(null, 1), new Holder(new Plain(1), 1),
                new Holder(null, new BigDecimal("0.12345678901234567891")));
        var set = ObjectMethod.of("set", Integer.class, Void.class);
        var store = DurableObject.of("store", 1, Holder.class, new Holder(null, 0)).on(set, (state, index) -> {
            state.set(states.get(index));
            return null;
        });
        try (Node node = node(store).open()) {
            get(node.call(store, "k", set, 0));
            for (int i = 1; i < 3; i++) Fixtures.failure(ErrorCode.REJECTED, node.call(store, "k", set, i));
            assertEquals(states.get(0), get(node.state(store, "k")));
        }
    }

    @Test
    void aSignalThatItsTypeCannotDecodeIsRefusedAtTheSender() {
        var signal = Signal.of("odd", Unnamed.class);
        assertEquals("UNENCODABLE", outputOf(w -> caught(Scopes.callable(() -> w.signal("test", signal, new Plain(1))))));
        try (Node node = node().open()) {
            assertEquals("UNENCODABLE", caught(() -> get(node.run("test").signal(signal, new Plain(1)))));
        }
    }

    @Test
    void aCheckpointKeepsTheTypeNamesOfElements() {
        var value = Map.of("a", List.of(new Coin(1), new Note(2)), "b", List.of());
        assertEquals(RunStatus.COMPLETED, statusOf(w -> {
            w.checkpoint("paid", value);
            assertEquals(value, w.latest("paid", new TypeRef<Map<String, List<Named>>>() {}).orElseThrow());
            return null;
        }));
    }

    @Test
    void aMapComparesTheScalarsOfItemsWithOnlyPrivateFields() {
        for (int change : List.of(0, 1)) {
            var id = new AtomicInteger();
            assertEquals(change == 0 ? RunStatus.COMPLETED : RunStatus.PAUSED, statusOf(w -> {
                var item = new Item(id.get());
                w.map(List.of(item), each -> w.step("pay", Integer.class, step -> id.getAndSet(change)));
                w.sleep(Fixtures.MOMENT);
                return null;
            }));
        }
    }

    @Test
    void aNullSignalIsRefusedAtTheSenderUnlessItsTypeHasAValueForIt() {
        assertEquals("UNENCODABLE", outputOf(w -> caught(Scopes.callable(() -> w.signal("test", Fixtures.WORD, null)))));
        var values = new Values(new JacksonCodec());
        assertEquals("UNENCODABLE", caught(() -> values.ofSignal(null, Fixtures.WORD, null)));
        assertEquals(Json.NULL, values.ofSignal(null, Signal.of("s", Json.class), null));
        assertEquals(Json.NULL, values.ofSignal(null, Signal.of("s", new TypeRef<Optional<String>>() {}), null));
    }

    @Test
    void aCalendarIsRefusedIfItWouldShowAnotherTime() {
        var values = new Values(new JacksonCodec());
        var type = TypeRef.of(Due.class);
        var due = new Due(Calendar.getInstance(TimeZone.getTimeZone("Asia/Tokyo")));
        assertEquals("UNENCODABLE", caught(() -> values.input(due, type, "due")));
        assertEquals("UNENCODABLE", caught(() -> values.ofStep(due, type, "due")));
        assertEquals("UNENCODABLE", caught(() -> values.undeclared(due.at, "due", null)));
        values.input(new Due(Calendar.getInstance(TimeZone.getTimeZone("Etc/UTC"))), type, "due");
        new Values(new JacksonCodec(JacksonCodec.defaultMapper().setTimeZone(due.at.getTimeZone()))).input(due, type, "due");
    }

    @Test
    void aHeartbeatKeepsTheTypeNamesOfElements() {
        assertEquals("[Coin[cents=1]]", outputOf(w -> w.step("pay", String.class, Retry.attempts(2), step -> {
            step.heartbeat(List.of(new Coin(1)));
            return step.lastProgress(TypeRef.listOf(Named.class)).orElseThrow().toString();
        })));
    }

    @Test
    void theInputOfAnotherVersionKeepsTheTypeNamesOfElements() {
        var next = Workflow.of("test", 2, TypeRef.listOf(Named.class), TypeRef.of(String.class), (paid, w) -> "" + paid);
        assertEquals("[Coin[cents=1]]", outputOf(w -> w.continueAsNew(List.of(new Coin(1)), 2), next));
    }

    @Test
    void theAdviceForAnAbstractCollectionNamesItsInterfaceInTheJdk() {
        interface FrozenList extends List<String> {}
        interface FrozenSet extends Set<String> {}
        interface FrozenMap extends Map<String, String> {}
        record Cart(FrozenList items) {}
        record Tags(FrozenSet items) {}
        record Stock(FrozenMap items) {}
        var values = new Values(new JacksonCodec());
        Map.of("List", new Cart(null), "Set", new Tags(null), "Map", new Stock(null)).forEach((name, value) -> {
            var refusal = assertThrows(FlotillaException.class, () -> values.ofStep(value, TypeRef.of(value.getClass()), "s"));
            Fixtures.assertContains("is abstract; declare it as a " + name, refusal.getMessage());
        });
    }
}
