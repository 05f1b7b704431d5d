package flotilla;

import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Path;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** State of the process that could reach a workflow through a default or a thread. */
class HiddenStateTest {
    private static final AtomicInteger TODAY = new AtomicInteger();

    static final class Booking {
        public int day = TODAY.get();
    }

    static final class Receipt {
        public int cents;
        public UUID id = UUID.randomUUID();
    }

    @Test
    void aDefaultThatAMessageTakesFromTheClockIsTheSameInALaterReplay() {
        TODAY.set(1);
        Workflow<Void, String> booking = workflow("booking", w -> {
            int day = w.receive(Signal.of("booking", Booking.class)).day;
            w.step("midnight", step -> TODAY.set(2));
            w.step("confirm", step -> {});
            return day;
        });
        try (Node node = node(booking).replayAlways(true).open()) {
            Run<String> run = start(node, booking);
            get(run.signal(Signal.of("booking", Json.class), Json.object()));
            assertEquals("1", get(run.result()));
        }
    }

    @Test
    void aDefaultThatADeployAddsToTheResultOfAStepIsDrawnOnce(@TempDir Path data) {
        Set<UUID> seen = ConcurrentHashMap.newKeySet();
        Workflow<Void, String> before = workflow("paying", w -> {
            w.step("charge", Json.class, step -> Json.object("cents", 5));
            w.emit("waits");
            return w.receive(WORD);
        });
        Workflow<Void, String> after = workflow("paying", w -> {
            seen.add(w.step("charge", Receipt.class, step -> new Receipt()).id);
            w.emit("waits");
            String word = w.receive(WORD);
            w.step("ship", step -> {});
            return word;
        });
        try (Node node = Node.builder().data(data).add(before).open()) {
            start(node, before).stream("progress", String.class).findFirst();
        }
        try (Node node = Node.builder().data(data).add(after).replayAlways(true).open()) {
            Run<String> run = node.run(after, "paying");
            get(run.signal(WORD, "done"));
            assertEquals("done", get(run.result()));
        }
        assertEquals(1, seen.size(), seen.toString());
    }

    @Test
    void aFunctionSeesNoThreadLocalOfAnEarlierRun() {
        var tenant = new ThreadLocal<String>();
        Workflow<Void, String> reading = workflow("reading", w -> {
            String found = tenant.get();
            tenant.set("ann");
            return found;
        });
        try (Node node = node(reading).open()) {
            for (int i = 0; i < 20; i++) assertEquals("null", get(get(node.start(reading, "run" + i, null)).result()));
        }
    }
}
