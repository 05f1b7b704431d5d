package conformance;

import static conformance.Support.Declined;
import static conformance.Support.HOUR;
import static conformance.Support.MOMENT;
import static conformance.Support.WORD;
import static conformance.Support.act;
import static conformance.Support.broken;
import static conformance.Support.cancelAll;
import static conformance.Support.effect;
import static conformance.Support.outcome;
import static conformance.Support.quickRetry;
import static conformance.Support.text;
import static conformance.Support.texts;

import flotilla.Branch;
import flotilla.BranchResults;
import flotilla.Definition;
import flotilla.Json;
import flotilla.MapOptions;
import flotilla.RunCancelledException;
import flotilla.StepOptions;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** Concurrency, cancellation and the scopes of a function. */
final class Branches {
    static final Definition[] ALL = {
        texts("parallel", Branches::parallel),
        text("race", Branches::race),
        texts("timeouts", Branches::timeouts),
        text("cancellation", Branches::cancellation),
        texts("cancelled_step", Branches::cancelledStep),
        Workflow.of("saga", 1, Boolean.class, String.class, Branches::saga),
        texts("maps", Branches::maps),
        texts("branches", w -> w.<String>branches(
                MapOptions.defaults(), List.of(() -> act(w, "north"), () -> act(w, "south"))).get()),
        Workflow.of("countdown", 1, Integer.class, Long.class, Branches::countdown),
        texts("scopes", Branches::scopes),
    };

    private Branches() {}

    static List<String> parallel(WorkflowContext w) {
        List<String> finished = new ArrayList<>();
        Stream.of("left", "middle", "right").map(name -> w.fork(() -> finished.add(act(w, name)))).toList()
                .forEach(Branch::join);
        act(w, "end");
        return finished;
    }

    static String race(WorkflowContext w) {
        Branch<String> work = w.fork(() -> act(w, "work"));
        Branch<String> word = w.fork(() -> w.receive(WORD));
        List<Branch<String>> racers = List.of(work, word, w.fork(() -> {
            w.sleep("slow", HOUR);
            return "slow";
        }));
        String winner = w.first(racers).join();
        cancelAll(racers);
        act(w, "end");
        return winner;
    }

    static List<String> timeouts(WorkflowContext w) throws Exception {
        String met = w.withTimeout("met", HOUR, () -> act(w, "quick"));
        String missed = outcome(() -> w.withTimeout(MOMENT, () -> w.receive(WORD)));
        String silence = w.receive(WORD, MOMENT).orElse("none");
        String shielded = outcome(() -> w.withTimeout("shield", MOMENT, () -> {
            w.shielded(() -> {
                w.sleep(Duration.ofMillis(200));
                act(w, "protected");
            });
            return w.receive(WORD);
        }));
        act(w, "end");
        return List.of(met, missed, silence, shielded);
    }

    static String cancellation(WorkflowContext w) {
        boolean before = w.isCancelled();
        List<RunCancelledException> errors = new ArrayList<>();
        Stream.of("left", "right").map(name -> w.fork(() -> {
            try {
                w.sleep(name, HOUR);
            } catch (RunCancelledException e) {
                act(w, "release-" + name);
                errors.add(e);
            }
        })).toList().forEach(Branch::join);
        act(w, "farewell");
        w.checkpoint("cancelled", List.of(before, w.isCancelled()));
        if (!errors.isEmpty()) throw errors.get(0);
        return "slept";
    }

    static List<String> cancelledStep(WorkflowContext w) throws Exception {
        String watched = w.step("watch", String.class, step -> {
            effect(step, "watch");
            while (!step.isRunCancelled()) Thread.sleep(10);
            return "noticed";
        });
        return List.of(watched, outcome(() -> act(w, "refused")), act(w, "end"));
    }

    static String saga(boolean refundFails, WorkflowContext w) {
        return w.compensating(scope -> {
            act(w, "reserve");
            scope.undo("release", step -> effect(step, "release"));
            act(w, "charge");
            scope.undo("refund", StepOptions.defaults().key("card").retry(quickRetry(1)), step -> {
                effect(step, "refund");
                if (refundFails) throw broken();
            });
            String decision = w.receive(WORD);
            if (!decision.equals("ship")) throw new Declined(decision);
            return "shipped";
        });
    }

    static List<String> maps(WorkflowContext w) {
        MapOptions options = MapOptions.defaults();
        List<BranchResults<String>> all = new ArrayList<>();
        all.add(w.map(List.of(1, 2, 3), options.concurrency(2).tolerates(1), item -> {
            String label = act(w, "item", "item-" + item);
            if (item == 2) throw new Declined("even");
            return label;
        }));
        all.add(w.map(Map.of("b", 2, "a", 1), options.name("keyed"),
                entry -> act(w, "entry", entry.getKey() + "-" + entry.getValue())));
        all.add(w.map(List.of(1, 2), options.name("enough").until(1),
                item -> item == 1 ? w.receive(WORD) : act(w, "quote")));
        all.add(w.map(List.of(1, 2), options.name("failed").concurrency(1), item -> {
            throw new Declined("always");
        }));
        act(w, "end");
        return all.stream().map(each -> Json.of(each.end()).asText() + ":" + String.join(",", each.values()) + ":"
                + each.errors().size()).toList();
    }

    static long countdown(int left, WorkflowContext w) {
        act(w, "tick", "tick-" + left);
        if (left > 0) w.continueAsNew(left - 1);
        return w.executionNumber();
    }

    /** An error of the function's own leaves a scope as itself, even if its type is not registered. */
    static List<String> scopes(WorkflowContext w) {
        RuntimeException error = broken();
        Supplier<String> fail = () -> {
            throw error;
        };
        List<String> caught = new ArrayList<>();
        BiConsumer<String, Runnable> attempt = (name, scope) -> {
            try {
                scope.run();
            } catch (RuntimeException thrown) {
                if (thrown != error) throw thrown;
                caught.add(name);
            }
        };
        attempt.accept("timeout", () -> w.withTimeout(HOUR, () -> fail.get()));
        attempt.accept("shield", () -> w.shielded(() -> fail.get()));
        attempt.accept("compensating", () -> w.compensating(scope -> fail.get()));
        act(w, "end");
        return caught;
    }
}
