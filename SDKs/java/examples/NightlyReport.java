import flotilla.Json;
import flotilla.Node;
import flotilla.Schedule;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.time.ZoneId;
import java.util.List;

/** A workflow that starts every night in a time zone. This program triggers it once now. */
public final class NightlyReport {
    static final Workflow<String, String> REPORT =
            Workflow.of("nightly_report", 1, String.class, String.class, NightlyReport::report);

    private NightlyReport() {}

    static String report(String region, WorkflowContext w) {
        int sales = w.step("add_up", Integer.class, step -> region.length() * 1_000);
        return w.step("write", String.class, step -> region + ": " + sales + " cents");
    }

    public static void main(String[] arguments) {
        try (var node = Node.builder().inMemory().add(REPORT).open()) {
            Schedule nightly = Schedule.cron("30 2 * * *").timeZone(ZoneId.of("Europe/Berlin"));
            Json schedule = node.schedules().create("reports", nightly, REPORT, "north").join();
            System.out.println("the next report is due at " + schedule.get("next").elements().get(0).asText());

            List<Json> recent = node.schedules().trigger("reports").join().get("recent").elements();
            String id = recent.get(recent.size() - 1).get("workflow").asText();
            System.out.println("fired now: " + node.run(REPORT, id).result().join());
            node.schedules().delete("reports").join();
        }
    }
}
