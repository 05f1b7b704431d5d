package import FlotillaValues

// Names that the engine records under, and that the state has to know.

extension StepKey {
    /// The call at which a body heard that its run is to end.
    package static let endRequest = StepKey("$cancelled", 0)
    /// The position at which the function called `continueAsNew`. Only its cleanup follows.
    package static func continuing(_ occurrence: UInt64) -> StepKey { StepKey("$continuing", occurrence) }
    /// The state of a durable object, which each `CommitCalls` overwrites.
    package static let objectState = StepKey("$state", 0)

    /// The failure that records that a signal or an awakeable's value could not be decoded.
    package static func rejection(of message: StepKey) -> StepKey {
        let box = Mailbox(message.name)
        return StepKey("$left out/\(box?.kind == .signal ? box?.name ?? "" : "$\(message.name)")", message.occurrence)
    }

    package var isRejection: Bool { name.text.hasPrefix("$left out/") }

    /// Splits the name of a handler's step, such as `signal/add[3]/pay`, after its message. Nil for any other record.
    package var inHandler: (message: Substring, name: Substring)? {
        let text = name.text
        guard text.hasPrefix("signal/") || text.hasPrefix("update/"),
            let end = text.indices.first(where: { text[$0...].hasPrefix("]/") })
        else { return nil }
        return (text[...end], text[end...].dropFirst(2))
    }
}

/// Names of what is recorded from inside a step. The workflow function never asks for these records.
package enum InnerKey {
    private static let prefix = "$inner/"

    package static func text(_ name: String) -> String { prefix + name }
    package static func isInner(_ key: StepKey) -> Bool { key.name.text.utf8.starts(with: prefix.utf8) }
}

/// Under which checkpoint a stream is kept.
package enum StreamKey {
    private static let prefix = "$stream/"

    package static func text(_ stream: String) -> String { prefix + stream }
    package static func isStream(_ key: ByteText) -> Bool { key.text.hasPrefix(prefix) }
}
