package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class RunFilterTest {
    private static final Workflow<Void, String> QUICK = workflow("quick", w -> "ok");
    private static final Workflow<Void, String> PARENT = workflow("parent", w -> {
        var child = w.child(QUICK, null);
        child.result();
        return child.id();
    });

    @Test
    void aFilterSelectsByFinishParentKeyAndAttributesAndRefusesEmptyValues() {
        RunFilter all = RunFilter.all().internal(false);
        try (Node node = Fixtures.node(QUICK, PARENT).open()) {
            get(node.queues().set("mail", Queues.Limits.none().concurrency(1)));
            String child = get(node.start(PARENT, "p&1", null).thenCompose(Run::result));
            get(node.start(QUICK, "open", null, StartOptions.defaults().delay(DAY)));
            Map.of("a", "9", "b", "10").forEach((id, size) -> {
                StartOptions options = StartOptions.defaults().queue("mail").key("key " + id)
                        .attribute("size", size).attribute("region", id + "=+ west");
                get(node.start(QUICK, id, null, options).thenCompose(Run::result));
            });
            assertFinds(node, all.finishedFrom(Instant.EPOCH), "a", "b", "p&1", child);
            assertFinds(node, all.finishedFrom(Instant.MAX));
            assertFinds(node, all.finishedBefore(Instant.MAX), "a", "b", "p&1", child);
            assertFinds(node, all.finishedBefore(Instant.EPOCH));
            assertFinds(node, all.parent("p&1").version(1), child);
            assertFinds(node, all.queueKey("key a"), "a");
            assertFinds(node, all.attribute("size", "9"), "a");
            assertFinds(node, all.attribute("size", null).idPrefix("a"), "a");
            assertFinds(node, all.attributePrefix("region", "b=+ "), "b");
            assertFinds(node, all.attributeFrom("size", "10").attributeFrom("region", "a"), "b");
            assertFinds(node, all.attributeBefore("size", "10"), "a");
            var bulk = node.request("POST", "/v1/bulk/workflows/cancel?type=quick&parent=", Json.object());
            assertContains("parent", failure(ErrorCode.INVALID_INPUT, bulk).getMessage());
        }
        assertEquals("INVALID_INPUT", caught(() -> all.finishedFrom(null)));
        assertEquals("INVALID_INPUT", caught(() -> all.finishedBefore(null)));
        assertEquals("INVALID_INPUT", caught(() -> all.attributeFrom("a=b", "1")));
        for (String empty : new String[] {null, ""}) {
            assertEquals("INVALID_INPUT", caught(() -> all.parent(empty)));
            assertEquals("INVALID_INPUT", caught(() -> all.queueKey(empty)));
            assertEquals("INVALID_INPUT", caught(() -> all.attributePrefix("region", empty)));
            assertEquals("INVALID_INPUT", caught(() -> all.attributeBefore(empty, "1")));
        }
    }

    private static void assertFinds(Node node, RunFilter filter, String... ids) {
        assertEquals(List.of(ids).stream().sorted().toList(), node.list(filter).map(RunInfo::id).sorted().toList());
        assertEquals(ids.length, get(node.count(filter)));
    }
}
