package flotilla;

/** The code of a step that has no result. It may block and have effects. It is interrupted if it must end early. */
@FunctionalInterface
public interface StepAction {
    /** Makes one attempt. */
    void run(StepContext step) throws Exception;
}
