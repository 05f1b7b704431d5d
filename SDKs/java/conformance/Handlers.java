package conformance;

import static conformance.Messages.DEPOSIT;
import static conformance.Messages.NUMBER;
import static conformance.Support.Declined;
import static conformance.Support.HOUR;
import static conformance.Support.MOMENT;
import static conformance.Support.WORD;
import static conformance.Support.act;
import static conformance.Support.broken;
import static conformance.Support.effect;
import static conformance.Support.outcome;
import static conformance.Support.quickRetry;
import static conformance.Support.text;
import static conformance.Support.texts;

import flotilla.Child;
import flotilla.ChildOptions;
import flotilla.Definition;
import flotilla.FlotillaException;
import flotilla.Retry;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;

/** Handlers, headers, facts, and the cancellation of children. */
final class Handlers {
    static final Workflow<Void, List<String>> FACTS = texts("facts", Handlers::facts);
    static final Workflow<Void, String> TIDY = text("tidy", Handlers::tidy);

    static final Definition[] ALL = {
        Workflow.of("cart", 1, Integer.class, Integer.class, Handlers::cart),
        FACTS,
        TIDY,
        texts("cancel_children", Handlers::cancelChildren),
        Workflow.of("throttled", 1, Void.class, Integer.class, (none, w) -> throttled(w)),
    };

    private Handlers() {}

    static int cart(int carried, WorkflowContext w) {
        var total = new AtomicInteger(carried);
        var ending = new AtomicReference<>("");
        w.handle(NUMBER, value -> {
            if (value < 0) throw new Declined("negative");
            act(w, "add", "add-" + value);
            total.addAndGet(value);
        });
        w.handle(DEPOSIT, amount -> {
            if (amount <= 0) throw new Declined("not positive");
        }, amount -> {
            act(w, "book", "book-" + w.headers().getOrDefault("user", ""));
            if (amount >= 100) throw new Declined("too much");
            return total.addAndGet(amount);
        });
        w.handle(WORD, ending::set);
        w.await("closed", () -> !ending.get().isEmpty());
        w.stopAndAwaitHandlers();
        if (ending.get().equals("continue")) w.continueAsNew(total.get());
        return total.get();
    }

    static List<String> facts(WorkflowContext w) {
        String inStep = w.step("look", String.class, step -> {
            effect(step, "look");
            return step.headers().getOrDefault("user", "none");
        });
        Instant now = w.now();
        String own = String.join(" ", w.parentId().isEmpty() ? "top" : "child", w.headers().getOrDefault("tenant", "none"),
                inStep, w.startedAt().isAfter(now) ? "future" : "started", w.scheduledAt().isEmpty() ? "direct" : "scheduled",
                w.startedBy().orElse("anonymous"), w.shouldContinueAsNew() ? "long" : "short");
        if (w.parentId().isPresent()) return List.of(own);
        return List.of(own, w.child(FACTS, null, id(w, "child").header("user", "cy")).result().get(0));
    }

    static String tidy(WorkflowContext w) {
        try {
            w.sleep(HOUR);
        } catch (FlotillaException e) {
            act(w, "clean");
            throw e;
        }
        return "woke";
    }

    static List<String> cancelChildren(WorkflowContext w) throws Exception {
        Child<String> first = w.child(TIDY, null, id(w, "first"));
        act(w, "started");
        first.cancel();
        String cancelled = outcome(first::result);
        String late = outcome(() -> w.withTimeout(MOMENT, () -> w.runChild(TIDY, null, id(w, "second").cancelWithCaller())));
        act(w, "end");
        return List.of(cancelled, late);
    }

    static int throttled(WorkflowContext w) {
        Retry retry = quickRetry(2).delay(HOUR).maxDelay(HOUR).retryAfter(error -> MOMENT);
        return w.step("call", Integer.class, retry, step -> {
            effect(step, "call-" + step.attempt());
            if (step.attempt() == 1) throw broken();
            return step.attempt();
        });
    }

    private static ChildOptions id(WorkflowContext w, String suffix) {
        return ChildOptions.defaults().id(w.workflowId() + "-" + suffix);
    }
}
