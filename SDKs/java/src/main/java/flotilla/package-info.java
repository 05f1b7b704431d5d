/**
 * Durable workflows that run inside your process, without a server or a database.
 *
 * <p>Define a {@link flotilla.Workflow}, add it to a {@link flotilla.Node}, and start runs of it. Workflow code uses a
 * {@link flotilla.WorkflowContext}, and other code uses a {@link flotilla.Client}. Test workflows in a
 * {@link flotilla.Simulation}.
 */
package flotilla;
