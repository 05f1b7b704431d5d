package flotilla;

/** Something that can be added to a node. */
public sealed interface Definition permits Workflow, DurableObject, Service, ExceptionType {
    /** Returns the name under which it is recorded. */
    String name();
}
