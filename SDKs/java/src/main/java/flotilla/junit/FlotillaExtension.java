package flotilla.junit;

import flotilla.Definition;
import flotilla.Simulation;
import java.util.Objects;
import java.util.function.Consumer;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * Gives each test its own {@link Simulation} as a parameter. After the test, it replays every run, and fails the test
 * if a workflow is not deterministic.
 *
 * <pre>{@code
 * @RegisterExtension
 * static final FlotillaExtension FLOTILLA = FlotillaExtension.of(CHECKOUT);
 *
 * @Test
 * void anOrderCompletes(Simulation simulation) { ... }
 * }</pre>
 */
public final class FlotillaExtension implements ParameterResolver, AfterEachCallback {
    private final Consumer<Simulation.Builder> configure;

    private FlotillaExtension(Consumer<Simulation.Builder> configure) {
        this.configure = configure;
    }

    /** Simulates three nodes with these workflows, objects, services and exception types. */
    public static FlotillaExtension of(Definition... definitions) {
        return of(builder -> builder.add(definitions));
    }

    /** Simulates a fleet that you configure. The system property {@code flotilla.seed} overrides its seed. */
    public static FlotillaExtension of(Consumer<Simulation.Builder> configure) {
        return new FlotillaExtension(Objects.requireNonNull(configure, "configure"));
    }

    private ExtensionContext.Store store(ExtensionContext context) {
        return context.getStore(ExtensionContext.Namespace.create(this));
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Simulation.class && context.getTestMethod().isPresent();
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return store(context).getOrComputeIfAbsent(Simulation.class, key -> {
            Simulation.Builder builder = Simulation.builder();
            configure.accept(builder);
            Long seed = Long.getLong("flotilla.seed");
            return (seed == null ? builder : builder.seed(seed)).open();
        });
    }

    @Override
    public void afterEach(ExtensionContext context) {
        try (Simulation simulation = store(context).remove(Simulation.class, Simulation.class)) {
            if (simulation == null) return;
            if (context.getExecutionException().isEmpty()) {
                simulation.verifyReplays();
            } else {
                context.publishReportEntry("flotilla.seed", Long.toString(simulation.seed()));
            }
        }
    }
}
