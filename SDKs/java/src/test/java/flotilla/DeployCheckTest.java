package flotilla;

import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;

class DeployCheckTest {
    private final List<String> effects = new CopyOnWriteArrayList<>();
    private final Workflow<Void, String> deployed = order("reserve", "charge");

    private Workflow<Void, String> order(String... steps) {
        return workflow("order", w -> {
            w.logger().log(System.Logger.Level.INFO, "begins");
            for (String name : steps) w.step(name, step -> effects.add(name));
            w.emit("waits");
            return w.receive(WORD);
        });
    }

    private Node fleet(int runs) {
        Node node = node(deployed).http("127.0.0.1:0").open();
        for (int i = 0; i < runs; i++) {
            get(node.start(deployed, "order-" + i, null)).stream("progress", String.class).findFirst();
        }
        effects.clear();
        return node;
    }

    private static DeployCheck.Builder check(Node node, Definition... definitions) {
        return DeployCheck.builder().join(node.httpAddress().orElseThrow()).add(definitions);
    }

    private static DeployCheck.Verdict verdict(Node node, Definition next) {
        DeployCheck.Failed failed = assertThrows(DeployCheck.Failed.class, check(node, next)::verify);
        assertContains("order-0", failed.getMessage());
        DeployCheck.Finding finding = failed.report().findings().get(0);
        assertEquals(List.of("order-0", "order", 1), List.of(finding.id(), finding.type(), finding.version()));
        return finding.verdict();
    }

    @Test
    void unchangedCodePassesAndLogsNothing() {
        try (Node node = fleet(3); var lines = new Fixtures.Lines()) {
            DeployCheck.Report report = check(node, deployed).verify();
            assertEquals(3, report.checked());
            assertEquals(List.of(), report.findings());
            assertFalse(lines.all.toString().contains("begins"));
        }
    }

    @Test
    void changedCodeIsReportedWithoutRunningAStepOrChangingTheRun() {
        try (Node node = fleet(1)) {
            assertEquals(DeployCheck.Verdict.STARTS_NEW_CALL, verdict(node, order("verify", "reserve", "charge")));
            assertEquals(DeployCheck.Verdict.DROPS_RECORD, verdict(node, order("charge")));
            assertEquals(DeployCheck.Verdict.PAUSES, verdict(node, workflow("order", w -> Integer.parseInt("typo"))));
            assertEquals(DeployCheck.Verdict.PARKS,
                    verdict(node, Workflow.of("order", 2, Void.class, String.class, deployed.function)));
            assertEquals(List.of(), effects);
            Run<String> run = node.run(deployed, "order-0");
            get(run.signal(WORD, "done"));
            assertEquals("done", get(run.result()));
        }
    }

    @Test
    void typesAndASampleLimitTheRunsThatAreChecked() {
        try (Node node = fleet(3)) {
            DeployCheck.Report sampled = check(node, deployed).sample(1).verify();
            assertEquals(List.of(1L, 2L), List.of(sampled.checked(), sampled.skipped()));
            DeployCheck.Builder refunds = check(node, order("other"), workflow("refund", w -> "")).types("refund");
            assertEquals(0, refunds.verify().checked());
            assertEquals("INVALID_INPUT", caught(() -> check(node).sample(0)));
        }
    }
}
