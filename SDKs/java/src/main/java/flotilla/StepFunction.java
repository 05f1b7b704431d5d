package flotilla;

/**
 * The code of a step that has a result. It may block and have effects. It is interrupted if it must end early.
 *
 * @param <T> the type of its result
 */
@FunctionalInterface
public interface StepFunction<T> {
    /** Makes one attempt. */
    T run(StepContext step) throws Exception;
}
