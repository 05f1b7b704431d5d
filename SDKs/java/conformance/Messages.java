package conformance;

import static conformance.Support.Declined;
import static conformance.Support.MOMENT;
import static conformance.Support.act;
import static conformance.Support.appendToLedger;
import static conformance.Support.cancelAll;
import static conformance.Support.hang;
import static conformance.Support.list;
import static conformance.Support.outcome;
import static conformance.Support.quickRetry;
import static conformance.Support.text;
import static conformance.Support.texts;

import flotilla.Awakeable;
import flotilla.Branch;
import flotilla.Child;
import flotilla.ChildOptions;
import flotilla.Definition;
import flotilla.DurableObject;
import flotilla.Json;
import flotilla.ObjectMethod;
import flotilla.Query;
import flotilla.Service;
import flotilla.Signal;
import flotilla.StartOptions;
import flotilla.TaskOptions;
import flotilla.TypeRef;
import flotilla.Update;
import flotilla.UpdateRequest;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;

/** Messages, and work that happens outside the run. */
final class Messages {
    static final Signal<Integer> NUMBER = Signal.of("number", Integer.class);
    static final Update<Integer, Integer> DEPOSIT = Update.of("deposit", Integer.class, Integer.class);
    static final Query<Integer, Integer> SCALED = Query.of("scaled", Integer.class, Integer.class);
    static final ObjectMethod<Integer, Integer> ADD = ObjectMethod.of("add", Integer.class, Integer.class);
    static final Workflow<Void, Integer> SUM = Workflow.of("sum", 1, Void.class, Integer.class, (none, w) -> sum(w));

    static final Workflow<Integer, Integer> DOUBLE =
            Workflow.of("double", 1, Integer.class, Integer.class, (value, w) -> {
                act(w, "double");
                if (value < 0) throw new Declined("negative");
                return value * 2;
            });

    static final DurableObject<Integer> COUNTER = DurableObject.of("counter", 1, Integer.class, 100)
            .on(ADD, (state, amount) -> {
                state.set(state.get() + amount);
                if (amount < 0) throw new Declined("negative");
                return state.get();
            });

    static final Service BEACON = Service.of("beacon", 1, service -> {
        service.ready("beacon.invalid:80");
        while (service.endpoints("beacon").isEmpty()) Thread.sleep(10);
        service.report(true);
        service.log(Level.INFO, "found " + service.endpoints("beacon").get(0).address());
        try {
            hang();
        } catch (InterruptedException e) {
            appendToLedger("beacon", "stopped", "", service.number());
        }
    });

    static final Definition[] ALL = {
        SUM,
        DOUBLE,
        COUNTER,
        list("account", Integer.class, Messages::account),
        texts("awakeables", Messages::awakeables),
        texts("children", Messages::children),
        Workflow.of("parent", 1, String.class, String.class, Messages::parent),
        Workflow.of("parent_java", 1, String.class, String.class, Messages::parent),
        text("only_java", w -> w.step("language", String.class, step -> "java")),
        texts("objects", Messages::objects),
        list("tasks", Integer.class, Messages::tasks),
    };

    private Messages() {}

    static int sum(WorkflowContext w) {
        var total = new AtomicInteger();
        w.answer(SCALED, factor -> {
            if (factor < 0) throw new Declined("negative");
            return total.get() * factor;
        });
        for (int value; (value = w.receive(NUMBER)) != 0; ) total.addAndGet(value);
        return total.get();
    }

    static List<Integer> account(WorkflowContext w) {
        var balance = new AtomicInteger();
        Branch<?> teller = w.fork(() -> {
            while (true) {
                UpdateRequest<Integer, Integer> request = w.receive(DEPOSIT);
                if (request.input() > 0) {
                    request.reply(balance.get() + request.input());
                    balance.addAndGet(request.input());
                } else {
                    request.reject("not positive: " + request.id());
                }
            }
        });
        int funded = w.await("funded", Integer.class, () -> balance.get() >= 10 ? balance.get() : null);
        cancelAll(List.of(teller));
        int rich = w.await("rich", Integer.class, MOMENT, () -> balance.get() >= 1_000 ? balance.get() : null)
                .orElse(-1);
        act(w, "end");
        return List.of(funded, rich);
    }

    static List<String> awakeables(WorkflowContext w) throws Exception {
        Awakeable<String> approval = w.awakeable("approval", String.class);
        String early = approval.value(MOMENT).orElse("none");
        w.checkpoint("token", approval.token());
        String answer = outcome(approval::value);
        String expired = outcome(w.awakeable("expiring", TypeRef.of(String.class), MOMENT, null)::value);
        act(w, "end");
        return List.of(early, answer, expired);
    }

    static List<String> children(WorkflowContext w) throws Exception {
        Function<String, ChildOptions> id = suffix -> ChildOptions.defaults().id(w.workflowId() + "-" + suffix);
        List<String> results = new ArrayList<>();
        StartOptions role = StartOptions.defaults().attribute("role", "child");
        results.add(w.child(DOUBLE, 21, id.apply("good").start(role)).result().toString());
        results.add(outcome(w.child(DOUBLE, -1, id.apply("bad").name("bad"))::result));
        Child<Integer> adder = w.child(SUM, null, id.apply("sum"));
        for (int value : List.of(5, 0)) w.signal(adder.id(), NUMBER, value);
        results.add(adder.result().toString());
        results.add(outcome(() -> {
            w.signal("nobody", NUMBER, 1);
            return "sent";
        }));
        w.child(SUM, null, id.apply("terminated"));
        w.child(SUM, null, id.apply("cancelled").whenParentEnds(ChildOptions.ParentEnd.CANCEL));
        w.child(SUM, null, id.apply("abandoned").whenParentEnds(ChildOptions.ParentEnd.ABANDON));
        act(w, "end");
        return results;
    }

    static String parent(String type, WorkflowContext w) throws Exception {
        Workflow<Void, String> child = Workflow.remote(type, 1, Void.class, String.class);
        return outcome(() -> w.child(child, null, ChildOptions.defaults().id(w.workflowId() + "-child")).result());
    }

    static List<String> objects(WorkflowContext w) throws Exception {
        List<String> results = new ArrayList<>();
        for (int amount : List.of(1, -5, 2)) {
            results.add(outcome(() -> w.call(COUNTER, w.workflowId(), ADD, amount)));
            act(w, "added", "added-" + results.size());
        }
        return results;
    }

    static List<Integer> tasks(WorkflowContext w) {
        String queue = w.workflowId();
        int squared = w.task("square", Integer.class, 3, TaskOptions.defaults().queue(queue).retry(quickRetry(2)));
        Function<String, Json> square =
                source -> Json.object("task", "square", "input", Json.object("$from", source), "queue", queue);
        Json graph = Json.object("tasks", Json.object("first", square.apply("input"), "second", square.apply("first")),
                "output", Json.object("$from", "second"));
        return List.of(squared, w.graph(graph, Integer.class, 2));
    }
}
