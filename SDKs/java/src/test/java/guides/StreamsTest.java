package guides;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import flotilla.Retry;
import flotilla.Run;
import flotilla.StreamChange;
import flotilla.StreamToken;
import flotilla.Transcript;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** The Java snippets of the guide on streams. See {@link StepsTest}. */
class StreamsTest extends Shop {
    @Test
    void aReaderDiscardsAFailedAttemptAndEndsAtTheClose() {
        Run<String> run = start((order, w) -> {
            w.step("model", Retry.attempts(2), step -> {
                step.emit("answer", "draft " + step.attempt());
                if (step.attempt() == 1) throw new CardRefused();
            });
            // snippet: retractions
            // In the workflow, after the step that emits:
            w.closeStream("answer");
            // end snippet
            return w.receive(MessagesTest.APPROVAL);
        });
        Map<String, String> texts = new HashMap<>();
        // snippet: retractions
        // In a client:
        run.streamChanges("answer", String.class).forEach(change -> {
            if (change instanceof StreamChange.Event<String> event) {
                texts.merge(event.attemptId(), event.value(), String::concat);
            } else {
                texts.remove(change.attemptId());
            }
        });
        // end snippet
        assertEquals(Map.of("1.2", "draft 2"), texts);
        // snippet: stream_token
        StreamToken token = run.streamToken(Duration.ofHours(1)).join();
        // end snippet
        assertTrue(token.path().startsWith("/v1/workflows/order-17/tokens/"));
    }

    @Test
    void theNextExecutionReadsTheTranscript() {
        Run<String> run = start((question, w) -> {
            // snippet: transcript
            Transcript<String> messages = w.transcript("messages", String.class);
            messages.append(question);
            List<String> conversation = messages.read();
            // end snippet
            return conversation.size() == 1 ? w.continueAsNew("why") : String.join(" ", conversation);
        });
        assertEquals("kettle why", run.result().join());
    }
}
