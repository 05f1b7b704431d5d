package flotilla;

/**
 * Code that takes a message and has no result: the handler of a signal, or the validator of an update.
 *
 * @param <T> the type of the message
 */
@FunctionalInterface
public interface MessageAction<T> {
    /** Runs for one message. */
    void run(T message) throws Exception;
}
