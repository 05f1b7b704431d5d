package flotilla;

import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/**
 * An update that was sent to a run.
 *
 * @param <O> the type of its reply
 */
public final class UpdateHandle<O> {
    private final String id;
    private final Supplier<CompletableFuture<O>> result;

    UpdateHandle(String id, Supplier<CompletableFuture<O>> result) {
        this.id = id;
        this.result = result;
    }

    /** Returns the update's ID, with which {@link Run#getUpdate} makes this handle in any process. */
    public String id() {
        return id;
    }

    /**
     * Waits for the reply, for any length of time; {@code orTimeout} limits that. Fails with {@code REJECTED} if the
     * workflow rejects the update, with {@code WRONG_STATE} if the run ends without a reply, and with
     * {@code NOT_FOUND} if the run does not know the update.
     */
    public CompletableFuture<O> result() {
        return result.get();
    }
}
