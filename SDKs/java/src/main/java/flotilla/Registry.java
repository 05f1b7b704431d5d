package flotilla;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** The workflows, objects and services of a handle. */
final class Registry {
    private record Key(String name, long version) {}

    private final Map<Key, Workflow<?, ?>> workflows = new LinkedHashMap<>();
    private final Map<Key, DurableObject<?>> objects = new LinkedHashMap<>();
    private final Map<Key, Service> services = new LinkedHashMap<>();

    Registry(List<Definition> definitions) {
        for (Definition definition : definitions) {
            if (definition instanceof Workflow<?, ?> workflow) {
                Check.that(workflow.function != null, workflow + " has no function, so it cannot be added");
                add(workflows, new Key(workflow.name(), workflow.version()), workflow);
            } else if (definition instanceof DurableObject<?> object) {
                add(objects, new Key(object.name(), object.version()), object);
            } else if (definition instanceof Service service) {
                add(services, new Key(service.name(), service.version()), service);
            }
        }
    }

    private static <T> void add(Map<Key, T> table, Key key, T definition) {
        if (table.put(key, definition) != null) {
            throw new FlotillaException(
                    ErrorCode.DUPLICATE_WORKFLOW, "'" + key.name + "' version " + key.version + " was added twice");
        }
    }

    Json describe(Json hello, Values values) {
        for (Workflow<?, ?> workflow : workflows.values()) {
            values.warnOf(workflow.input, "the input of workflow", workflow.name());
            values.warnOf(workflow.output, "the output of workflow", workflow.name());
        }
        return hello.with("workflows", workflows.values().stream().map(Registry::describe).toList())
                .with("services", describe(services.keySet()))
                .with("objects", objects.values().stream().map(object -> object.describe(values)).toList());
    }

    private static Json describe(Workflow<?, ?> workflow) {
        return Json.object("name", workflow.name(), "version", workflow.version(),
                "strict", workflow.isStrict ? true : null, "pinned", workflow.isPinned ? true : null);
    }

    private static List<Json> describe(Set<Key> keys) {
        return keys.stream().map(key -> Json.object("name", key.name, "version", key.version)).toList();
    }

    Workflow<?, ?> workflow(String name, long version) {
        return workflows.get(new Key(name, version));
    }

    /** Runs an object's method or a service's instance. */
    byte[] perform(Work work) throws Exception {
        Json options = Json.wrap(work.frame.options);
        long version = options.get("version").asLong();
        if (work.frame.kind == Wire.INVOKE) {
            return objects.get(new Key(options.get("object").asText(), version))
                    .invoke(work.frame.name, Json.wrap(work.frame.payload), work.host.values).bytes();
        }
        var function = services.get(new Key(work.frame.name, version)).function;
        Thread.currentThread().setContextClassLoader(function.getClass().getClassLoader());
        function.run(new ServiceContext(work, options));
        return Frame.EMPTY;
    }
}
