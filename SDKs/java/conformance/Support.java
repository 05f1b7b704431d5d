package conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import flotilla.Branch;
import flotilla.ExceptionType;
import flotilla.FlotillaException;
import flotilla.Json;
import flotilla.Part;
import flotilla.Retry;
import flotilla.Signal;
import flotilla.StepContext;
import flotilla.TypeRef;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.io.FileOutputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;

/** What the workflows share. */
final class Support {
    static final class Declined extends RuntimeException {
        private static final long serialVersionUID = 1;

        Declined(String reason) {
            super(reason);
        }
    }

    record Reason(String reason) {}

    static final ExceptionType<Declined> DECLINED = ExceptionType.of(
            Declined.class, Reason.class, error -> new Reason(error.getMessage()), data -> new Declined(data.reason()));
    static final Duration HOUR = Duration.ofHours(1);
    static final Duration MOMENT = Duration.ofMillis(50);
    static final boolean RUNS_OLD_CODE = System.getenv("FLOTILLA_CONFORMANCE_OLD_CODE") != null;
    static final Signal<String> WORD = Signal.of("word", String.class);

    private Support() {}

    static RuntimeException broken() {
        return new IllegalStateException("broken");
    }

    static Workflow<Void, String> text(String name, Part<WorkflowContext, String> code) {
        return Workflow.of(name, 1, Void.class, String.class, (none, w) -> code.run(w));
    }

    static <T> Workflow<Void, List<T>> list(String name, Class<T> type, Part<WorkflowContext, List<T>> code) {
        return Workflow.of(name, 1, TypeRef.of(Void.class), TypeRef.listOf(type), (none, w) -> code.run(w));
    }

    static Workflow<Void, List<String>> texts(String name, Part<WorkflowContext, List<String>> code) {
        return list(name, String.class, code);
    }

    static void appendToLedger(String order, String step, String key, long token) throws IOException {
        String path = System.getenv("FLOTILLA_LEDGER");
        if (path == null) return;
        Json line = Json.object(
                "order", order, "step", step, "key", key, "token", token, "process", ProcessHandle.current().pid());
        try (var out = new FileOutputStream(path, true)) {
            out.write((line + "\n").getBytes(UTF_8));
        }
    }

    static String hang() throws InterruptedException {
        Thread.sleep(HOUR.toMillis());
        return "woke";
    }

    static String outcome(Callable<?> code) throws Exception {
        try {
            return String.valueOf(code.call());
        } catch (FlotillaException e) {
            return e.code().wireName() + (e.getCause() instanceof Declined declined ? ":" + declined.getMessage() : "");
        }
    }

    static Retry quickRetry(int attempts) {
        return Retry.attempts(attempts).delay(Duration.ofMillis(10)).factor(1).jitter(0);
    }

    static boolean isOpen(StepContext step, String label) {
        String gates = System.getenv("FLOTILLA_CONFORMANCE_GATES");
        return gates == null || Files.exists(Path.of(gates, step.workflowId() + "." + label));
    }

    static String effect(StepContext step, String label) throws IOException, InterruptedException {
        while (!isOpen(step, label)) Thread.sleep(10);
        appendToLedger(step.workflowId(), label, step.idempotencyKey(), step.fencingToken());
        return label;
    }

    static String act(WorkflowContext w, String name) {
        return act(w, name, name);
    }

    static String act(WorkflowContext w, String name, String label) {
        return w.step(name, String.class, step -> effect(step, label));
    }

    /** Cancels branches and waits until they have ended, as the end of a Swift task group does. */
    static void cancelAll(List<? extends Branch<?>> branches) {
        branches.forEach(Branch::cancel);
        for (Branch<?> branch : branches) {
            try {
                branch.join();
            } catch (CancellationException e) {
                // The expected end of a cancelled branch.
            }
        }
    }
}
