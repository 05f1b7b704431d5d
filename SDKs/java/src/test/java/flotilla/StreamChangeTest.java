package flotilla;

import static flotilla.Fixtures.MOMENT;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.junit.jupiter.api.Test;

class StreamChangeTest {
    @Test
    void aFailedAttemptIsRetractedAndLeavesItsStack() {
        var chat = workflow("chat", w -> w.step("model", String.class, Retry.attempts(2).delay(MOMENT), step -> {
            step.emit(step.attempt());
            throw new IllegalStateException("busy");
        }));
        try (Node node = node(chat).allowOrigin("https://shop.example", "https://blog.example").open()) {
            Run<String> run = start(node, chat);
            var changes = run.streamChanges("progress", Integer.class).toList();
            assertEquals(List.of("1.0", "1.0", "1.2", "1.2"), changes.stream().map(StreamChange::attemptId).toList());
            assertEquals(new StreamChange.Retraction<>("1.1", "model#0", "1.0"), changes.get(1));
            // The first page has no events.
            assertEquals(List.of(2), run.stream("progress", TypeRef.of(Integer.class), "1.0").map(Recorded::value).toList());

            Json step = get(node.request("GET", "/v1/workflows/chat/history?values=1", null)).get("events").elements()
                    .stream().filter(event -> event.get("name").asText().equals("model")).findAny().orElseThrow();
            assertContains("StreamChangeTest.java", step.get("errors").elements().get(1).get("stack").asText());
            assertEquals(-1, step.with("errors", null).toString().indexOf("StreamChangeTest.java"));
        }
    }
}
