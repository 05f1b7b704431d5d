public import FlotillaValues

/// The outcome of an update.
public enum UpdateOutcome: Hashable, Sendable {
    /// The workflow function's reply, as JSON.
    case replied([UInt8])
    /// The workflow function rejected the update, or its input could not be decoded.
    case rejected(WorkflowFailure)
}
