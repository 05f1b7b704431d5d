package flotilla;

import java.util.concurrent.Callable;

/** What a part of a workflow function returned or threw. */
record Outcome<T>(T value, Throwable error) {
    static <T> Outcome<T> of(Callable<? extends T> code) {
        try {
            return new Outcome<>(code.call(), null);
        } catch (Throwable e) {
            return new Outcome<>(null, e);
        }
    }

    T get() {
        if (error != null) throw Errors.rethrow(error);
        return value;
    }
}
