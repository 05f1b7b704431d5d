public import FlotillaRuns
public import FlotillaWorkflows

// Internals that were released as public. These aliases shadow the re-exported types, so that only users get a warning.

/// An internal type, which a program cannot obtain from a node.
@available(*, deprecated, message: "internal to Flotilla; use Node, or FlotillaSimulation in tests")
public typealias WorkflowEngine = FlotillaWorkflows.WorkflowEngine

/// An internal type, which a program cannot obtain from a node.
@available(*, deprecated, message: "internal to Flotilla; use Node, or FlotillaSimulation in tests")
public typealias WorkflowStateMachine = FlotillaRuns.WorkflowStateMachine

/// An internal type, which a program cannot obtain from a node.
@available(*, deprecated, message: "internal to Flotilla; use Node, or FlotillaSimulation in tests")
public typealias WorkflowOperations = FlotillaRuns.WorkflowOperations

/// An internal type, which a program cannot obtain from a node.
@available(*, deprecated, message: "internal to Flotilla; use Node, or FlotillaSimulation in tests")
public typealias WorkflowRefusal = FlotillaRuns.WorkflowRefusal
