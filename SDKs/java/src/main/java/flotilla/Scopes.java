package flotilla;

import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Comparator;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;

/** Runs the branches of maps. The library decides which of them start, and when the map ends. */
final class Scopes {
    /** Missing from histories that have only the number of items without JSON. */
    private static final String ITEMS_PATCH = "flotilla.describe-items";

    private Scopes() {}

    static Callable<Void> callable(Action action) {
        return () -> {
            action.run();
            return null;
        };
    }

    static <I, T> BranchResults<T> map(
            Fiber fiber, Collection<I> items, MapOptions options, Part<? super I, ? extends T> code) {
        List<I> list = new ArrayList<>(items);
        var call = new Frame(Wire.MAP, name(options, "map"));
        Json limits = options.json.with("name", null);
        if (items instanceof Set) {
            Map<I, Json> keys = new IdentityHashMap<>();
            List<Json> encoded = fiber.execution.host.values.keys(list, fiber);
            for (int i = 0; i < list.size(); i++) keys.put(list.get(i), encoded.get(i));
            boolean isComparable = list.stream().allMatch(
                    item -> item instanceof Comparable && item.getClass() == list.get(0).getClass());
            list.sort(isComparable ? null : Comparator.comparing(item -> keys.get(item).toString()));
            call.options(limits.with("keys", list.stream().map(keys::get).toList()));
        } else {
            call.options(limits.with("count", list.size())).payload(digestible(list, fiber));
        }
        return run(fiber, call, list, code);
    }

    static <T> BranchResults<T> branches(Fiber fiber, MapOptions options, List<Callable<? extends T>> branches) {
        Json limits = options.json.with("name", null).with("count", branches.size());
        return run(fiber, new Frame(Wire.MAP, name(options, "branches")).options(limits), branches, Callable::call);
    }

    private static String name(MapOptions options, String usual) {
        return Objects.requireNonNullElse(options.json.get("name").asText(), usual);
    }

    /** Returns what a replay compares. An item without JSON is described by its scalar fields. */
    private static byte[] digestible(List<?> items, Fiber fiber) {
        List<Object> described = new ArrayList<>(items);
        boolean hasScalars = false;
        for (int i = 0; i < items.size(); i++) {
            if (hasJson(items.get(i), fiber.execution.host.values)) continue;
            Map<String, Object> scalars = Fields.scalars(items.get(i));
            described.set(i, scalars);
            hasScalars |= !scalars.isEmpty();
        }
        if (hasScalars && fiber.patched(ITEMS_PATCH)) items = described;
        try {
            return fiber.execution.host.values.items(items, fiber).bytes();
        } catch (Values.Unencodable e) {
            return Frame.EMPTY;
        }
    }

    private static boolean hasJson(Object item, Values values) {
        try {
            return !values.json(item).toString().equals("{}");
        } catch (Values.Unencodable e) {
            return false;
        }
    }

    private static <I, T> BranchResults<T> run(
            Fiber fiber, Frame call, List<I> items, Part<? super I, ? extends T> code) {
        Execution execution = fiber.execution;
        List<Outcome<T>> outcomes = new ArrayList<>(Collections.nCopies(items.size(), null));
        fiber.scope.awaitedCall = fiber.send(call, event -> {
            if (event.kind != Wire.ENTER) {
                fiber.deliver(event);
                return;
            }
            int index = event.call - event.scope - 1;
            new Fiber(execution, fiber.scope, fiber.hasHeard,
                    branch -> outcomes.set(index, branch.runScope(event.call, () -> code.run(items.get(index)))))
                            .wake();
        });
        execution.reserve(items.size());
        Json verdict = Json.wrap(fiber.value(fiber.next()).payload);
        List<Json> results = verdict.get("results").elements();
        for (int i = 0; i < results.size(); i++) {
            if (results.get(i).isNull()) outcomes.set(i, null);
        }
        return new BranchResults<>(outcomes, Names.parse(BranchResults.End.class, verdict.get("end").asText()));
    }
}
