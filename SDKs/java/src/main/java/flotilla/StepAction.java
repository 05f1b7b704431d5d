package flotilla;

/**
 * The code of a step that has no result. It may block and have effects. It is interrupted if it must end early.
 *
 * <p>The step is done when this code returns, so wait for any future: {@code step -> chargeAsync().join()}. Without
 * {@code join}, Java discards the future, and the step succeeds even if that fails. The SDK warns of the plain cases.
 */
@FunctionalInterface
public interface StepAction {
    /** Makes one attempt. */
    void run(StepContext step) throws Exception;
}
