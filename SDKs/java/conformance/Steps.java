package conformance;

import static conformance.Support.Declined;
import static conformance.Support.MOMENT;
import static conformance.Support.RUNS_OLD_CODE;
import static conformance.Support.act;
import static conformance.Support.broken;
import static conformance.Support.effect;
import static conformance.Support.hang;
import static conformance.Support.isOpen;
import static conformance.Support.outcome;
import static conformance.Support.quickRetry;
import static conformance.Support.text;
import static conformance.Support.texts;

import flotilla.Definition;
import flotilla.FlotillaException;
import flotilla.Retry;
import flotilla.StepContext;
import flotilla.StepFailedException;
import flotilla.StepOptions;
import flotilla.StoredPayload;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;

/** Steps, their errors, and the other records of a run. */
final class Steps {
    record Sample(String text, long count, double ratio, List<Boolean> flags) {}

    static final Definition[] ALL = {
        Workflow.of("values", 1, Sample.class, Sample.class, Steps::values),
        texts("steps", Steps::steps),
        texts("attempts", Steps::attempts),
        texts("errors", Steps::errors),
        texts("step_timeouts", Steps::stepTimeouts),
        text("at_most_once", Steps::atMostOnce),
        texts("recorded_values", Steps::recordedValues),
        texts("records", Steps::records),
        Workflow.of("payloads", 1, Void.class, Integer.class, (none, w) -> payloads(w)),
        Workflow.of("repair", 1, Boolean.class, String.class, Steps::repair),
        text("patch", Steps::patch),
        text("mismatch", Steps::mismatch),
    };

    private Steps() {}

    static Sample values(Sample sample, WorkflowContext w) {
        Sample echoed = w.step("echo", Sample.class, step -> {
            effect(step, "echo");
            return sample;
        });
        act(w, "end");
        return echoed;
    }

    static List<String> steps(WorkflowContext w) {
        String first = act(w, "again", "first");
        w.logger().log(Level.INFO, "logged by {0}.", w.workflowId());
        String second = act(w, "again", "second");
        w.sleep(MOMENT);
        w.step("pay", StepOptions.defaults().key("ann"), step -> effect(step, "pay-ann"));
        w.step("pay", StepOptions.defaults().key(7), step -> effect(step, "pay-7"));
        return List.of(first, second);
    }

    static List<String> attempts(WorkflowContext w) {
        String flaky = w.step("flaky", String.class, quickRetry(3), step -> {
            effect(step, "flaky-" + step.attempt());
            int progress = step.lastProgress(Integer.class).orElse(0);
            step.heartbeat(progress + 10);
            if (step.attempt() != 3) throw new Declined("busy");
            return "progress " + progress + ", trace " + step.traceparent().map(t -> t.split("-")[1]).orElse("none");
        });
        Optional<String> polled = w.poll("poll", String.class, MOMENT, 2, step -> "pending", "ready"::equals);
        return List.of(flaky, polled.orElse("never ready"));
    }

    private static String fail(StepContext step, String label, RuntimeException error) throws Exception {
        effect(step, label);
        throw error;
    }

    static List<String> errors(WorkflowContext w) throws Exception {
        List<String> results = new ArrayList<>();
        try {
            w.step("typed", String.class, step -> fail(step, "typed", new Declined("funds")));
        } catch (Declined e) {
            results.add(e.getMessage());
        }
        try {
            w.step("untyped", String.class, step -> fail(step, "untyped", broken()));
        } catch (StepFailedException e) {
            results.add(e.code().wireName() + ":" + e.failure().orElseThrow().message());
        }
        results.add(outcome(() -> w.step("exhausted", String.class, quickRetry(2),
                step -> fail(step, "exhausted-" + step.attempt(), new Declined("busy")))));
        results.add(outcome(
                () -> w.step("permanent", String.class, quickRetry(5).retryIf(e -> !(e instanceof Declined)),
                step -> fail(step, "permanent", new Declined("stolen")))));
        results.add(outcome(() -> w.step("huge", String.class, step -> "x".repeat(100_000))));
        act(w, "end");
        return results;
    }

    static List<String> stepTimeouts(WorkflowContext w) throws Exception {
        List<String> results = new ArrayList<>();
        for (Map.Entry<String, Retry> policy : List.of(
                Map.entry("attempt", quickRetry(2).attemptTimeout(MOMENT)),
                Map.entry("heartbeat", quickRetry(1).heartbeatTimeout(MOMENT)),
                Map.entry("total", quickRetry(1).totalTimeout(Duration.ofMillis(500))))) {
            results.add(outcome(() -> w.step(policy.getKey(), String.class, policy.getValue(), step -> hang())));
        }
        act(w, "end");
        return results;
    }

    static String atMostOnce(WorkflowContext w) throws Exception {
        String result = outcome(() -> w.step("charge", String.class, StepOptions.defaults().atMostOnce(), step -> {
            effect(step, "sent");
            effect(step, "confirmed");
            return "charged";
        }));
        act(w, "end");
        return result;
    }

    static List<String> recordedValues(WorkflowContext w) {
        Instant now = w.now();
        long random = w.random();
        UUID uuid = w.uuid();
        act(w, "middle");
        w.sleepUntil("until", now.plus(MOMENT));
        return List.of(Long.toString(now.toEpochMilli()), Long.toUnsignedString(random), uuid.toString(), w.runId());
    }

    static List<String> records(WorkflowContext w) {
        String before = w.latest("stage", String.class).orElse("none");
        w.checkpoint("stage", "one");
        w.emit("started");
        Map<String, String> changes = new HashMap<>(Map.of("stage", "one"));
        changes.put("clerk", null);
        w.setAttributes(changes);
        String inside = w.step("stream", String.class, step -> {
            effect(step, "stream");
            for (String token : List.of("a", "b")) step.emit("tokens", token);
            step.checkpoint("inner", 1);
            step.setAttributes(Map.of("inner", "yes"));
            return step.attributes().getOrDefault("stage", "none");
        });
        w.checkpoint("stage", "two");
        act(w, "end");
        String after = w.latest("stage", String.class).orElse("none");
        return List.of(before, inside, after, String.join(",", w.attributes().keySet()));
    }

    static int payloads(WorkflowContext w) {
        StoredPayload stored = w.step("store", StoredPayload.class, step -> {
            effect(step, "store");
            byte[] bytes = new byte[100_000];
            for (int i = 0; i < bytes.length; i++) bytes[i] = (byte) i;
            return step.store(bytes);
        });
        return w.step("load", Integer.class, step -> {
            effect(step, "load");
            int sum = 0;
            for (byte each : step.load(stored)) sum += each & 0xFF;
            return sum;
        });
    }

    static String repair(boolean wrapsError, WorkflowContext w) {
        act(w, "before");
        try {
            return w.step("fragile", String.class, step -> {
                effect(step, "fragile");
                if (!isOpen(step, "repaired")) throw broken();
                return "repaired";
            });
        } catch (FlotillaException e) {
            if (!wrapsError) throw e;
            var wrapper = new Declined("wrapped");
            wrapper.initCause(e);
            throw wrapper;
        }
    }

    static String patch(WorkflowContext w) {
        String result = act(w, !RUNS_OLD_CODE && w.patched("change") ? "new" : "old");
        act(w, "end");
        return result;
    }

    static String mismatch(WorkflowContext w) {
        if (RUNS_OLD_CODE) act(w, "value"); else w.step("value", Integer.class, step -> 1);
        return act(w, "end");
    }
}
