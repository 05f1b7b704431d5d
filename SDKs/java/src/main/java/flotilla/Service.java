package flotilla;

import java.util.Objects;

/** Long-running code, of which the fleet keeps as many instances alive as a blueprint asks for. */
public final class Service implements Definition {
    /** The code of an instance. Its thread is interrupted when it must stop. */
    @FunctionalInterface
    public interface Code {
        /** Runs the instance. Call {@link ServiceContext#ready} when it can serve. */
        void run(ServiceContext service) throws Exception;
    }

    final Code function;
    private final String name;
    private final int version;

    private Service(String name, int version, Code function) {
        this.name = Objects.requireNonNull(name, "name");
        this.version = Check.atLeast(1, version, "a version");
        this.function = Objects.requireNonNull(function, "function");
    }

    /** Defines a service. */
    public static Service of(String name, int version, Code function) {
        return new Service(name, version, function);
    }

    @Override
    public String name() {
        return name;
    }

    /** Returns the version. */
    public int version() {
        return version;
    }
}
