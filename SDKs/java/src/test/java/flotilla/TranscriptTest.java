package flotilla;

import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.result;
import static flotilla.Fixtures.settled;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.junit.jupiter.api.Test;

class TranscriptTest {
    record Old(String text, int age) {}

    record Renamed(String content, int age) {}

    private static Workflow<Void, String> readingAs(Class<?> type) {
        return workflow(type.getSimpleName(), w -> {
            if (w.executionNumber() > 1) return w.transcript("messages", type).read();
            Transcript<Old> messages = w.transcript("messages", Old.class);
            messages.append(new Old("gone", 0));
            messages.clear();
            messages.appendAll(List.of(new Old("hello", 1)));
            return w.continueAsNew(null);
        });
    }

    @Test
    void theItemsKeepTheOrderOfTheirKeys() {
        var chat = readingAs(Object.class);
        try (Node node = node(chat).open()) {
            assertEquals("[{text=hello, age=1}]", result(node, chat));
        }
    }

    @Test
    void anUndecodableItemOrARenamedMemberPausesAStrictRun() {
        var undecodable = readingAs(Integer.class);
        var renamed = readingAs(Renamed.class);
        try (Node node = node(undecodable, renamed).strictReplay().open()) {
            for (var chat : List.of(undecodable, renamed)) {
                RunInfo run = settled(start(node, chat));
                assertEquals(RunStatus.PAUSED, run.status());
                assertContains("transcript 'messages'", run.json().get("reason").asText());
            }
        }
    }
}
