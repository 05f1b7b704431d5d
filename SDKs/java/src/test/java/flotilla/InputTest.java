package flotilla;

import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.settled;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class InputTest {
    static final class Order {
        public String item;
        public String note;
        public UUID id = UUID.randomUUID();
        public List<Order> parts = new ArrayList<>();
    }

    record Ticket(UUID id) {
        Ticket {
            if (id == null) id = UUID.randomUUID();
        }
    }

    static final class Secret {
        public UUID id = UUID.randomUUID();
        private String password;

        public void setPassword(String value) {
            password = value;
        }
    }

    private static final String ID = "'00000000-0000-0000-0000-000000000001'";

    /** Checks that all executions see one input. Returns whether a record has fixed it. */
    private static <I> boolean isRecorded(Class<I> type, String json, Function<I, ?> view) {
        Set<Object> seen = ConcurrentHashMap.newKeySet();
        Workflow<I, Void> reader = Workflow.of("reader", 1, type, Void.class, (input, w) -> {
            seen.add(view.apply(input));
            w.step("first", step -> {});
            w.step("second", step -> {});
            return null;
        });
        try (Node node = node(reader).replayAlways(true).open();
                Replayer replayer = Replayer.builder().add(reader).open()) {
            Run<Void> run = get(node.start(Workflow.remote("reader", 1, Json.class, Void.class), "reader",
                    Json.parse(json.replace('\'', '"'))));
            get(run.result());
            Json history = get(run.history());
            replayer.verify(history);
            assertEquals(1, seen.size(), seen.toString());
            return history.toString().contains("$inner/input");
        }
    }

    @Test
    void aDefaultOfAMessageIsDrawnOnce() {
        Set<UUID> seen = ConcurrentHashMap.newKeySet();
        Workflow<Void, String> reader = Fixtures.workflow("reader", w -> {
            seen.add(w.receive(Signal.of("ticket", Ticket.class)).id());
            w.step("first", step -> {});
            return w.step("second", String.class, step -> "done");
        });
        try (Node node = node(reader).replayAlways(true).open()) {
            Run<String> run = Fixtures.start(node, reader);
            get(run.signal(Signal.of("ticket", Json.class), Json.object()));
            get(run.result());
            assertEquals(1, seen.size(), seen.toString());
        }
    }

    static final class Login {
        public UUID id = UUID.randomUUID();
        private String token = "guest";
        private String pin = "0000";

        public String getToken() {
            return "***";
        }

        public String getPin() {
            return "***";
        }
    }

    @Test
    void aDefaultIsNotReplacedByItsMask() {
        assertTrue(isRecorded(Login.class, "{}", login -> {
            assertEquals("guest 0000", login.token + " " + login.pin);
            return login.id;
        }));
    }

    @Test
    void aFieldInitializerIsDrawnOnce() {
        assertTrue(isRecorded(Order.class, "{'item': 'kettle'}", order -> order.id));
    }

    @Test
    void aDefaultInANestedElementIsDrawnOnce() {
        assertTrue(isRecorded(Order.class, "{'id': " + ID + ", 'parts': [{}]}", order -> order.parts.get(0).id));
    }

    @Test
    void aDefaultThatAConstructorPutsInPlaceOfNullIsDrawnOnce() {
        assertTrue(isRecorded(Ticket.class, "{'id': null}", Ticket::id));
    }

    @Test
    void aMemberWithoutAGetterSurvives() {
        assertTrue(isRecorded(Secret.class, "{'password': 'word'}", secret -> secret.id + secret.password.trim()));
    }

    @Test
    void anInputThatLacksOnlyNullsAndEmptyListsGetsNoRecord() {
        assertFalse(isRecorded(Order.class, "{'id': " + ID + ", 'unknown': 1}", order -> order.id));
    }

    @Test
    void aDeployThatAddsAFieldWithADefaultPausesNoOpenRun(@TempDir Path data) {
        Workflow<Json, String> before = Workflow.of("order", 1, Json.class, String.class, (order, w) -> waiting(w));
        Workflow<Order, String> after = Workflow.of("order", 1, Order.class, String.class, (order, w) -> waiting(w));
        try (Node node = Node.builder().data(data).add(before).open()) {
            get(node.start(before, "order", Json.EMPTY)).stream("progress", String.class).findFirst();
        }
        try (Node node = Node.builder().data(data).add(after.strict()).replayAlways(true).open()) {
            Run<String> run = node.run(after, "order");
            get(run.signal(WORD, "done"));
            RunInfo info = settled(run);
            assertEquals(RunStatus.COMPLETED, info.status(), info.reason().orElse(""));
        }
    }

    private static String waiting(WorkflowContext w) {
        w.step("charge", step -> {});
        w.emit("waits");
        return w.receive(WORD);
    }
}
