package flotilla;

import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.junit.jupiter.api.Test;

class KeepLastTest {
    @Test
    void aWorkflowFunctionOverridesTheDefaultOfTheNodeWithAPositiveCount() {
        assertKeeps(workflow("function", KeepLastTest::write));
    }

    @Test
    void aStepOverridesTheDefaultOfTheNodeWithAPositiveCount() {
        assertKeeps(workflow("step", w -> w.step("write", String.class, step -> write(step))));
    }

    private static String write(RunContext context) {
        for (int i = 0; i < 5; i++) {
            context.checkpoint("usual", TypeRef.of(Integer.class), i);
            context.checkpointKeepLast("own", i, 1);
            context.checkpointKeepLast("typed", TypeRef.of(Integer.class), i, 1);
            context.emitKeepLast("numbers", i, 3);
        }
        return caught(() -> {
            context.emitKeepLast("numbers", 5, 0);
            return "accepted";
        });
    }

    private static void assertKeeps(Workflow<Void, String> workflow) {
        try (Node node = Fixtures.node(workflow).set("keep-values", 2).set("run-cache", 64 << 20).replayAlways(true)
                .open()) {
            Run<String> run = Fixtures.start(node, workflow);
            assertEquals("INVALID_INPUT", get(run.result()));
            assertEquals(List.of(3, 4), run.checkpoints("usual", Integer.class).map(Recorded::value).toList());
            assertEquals(List.of(4), run.checkpoints("own", Integer.class).map(Recorded::value).toList());
            assertEquals(List.of(4), run.checkpoints("typed", Integer.class).map(Recorded::value).toList());
            assertEquals(List.of(2, 3, 4), run.stream("numbers", Integer.class).map(Recorded::value).toList());
        }
    }
}
