package import FlotillaValues

/// The kind of a message that a run receives from outside.
public enum WorkflowMessageKind: UInt8, Codable, Sendable, CaseIterable, CustomStringConvertible {
    /// A one-way message to the workflow function.
    case signal = 1
    /// A request that the workflow function answers.
    case update = 2
    /// The completion of an awakeable by an external system.
    case awakeable = 3

    public var description: String {
        switch self {
        case .signal: "signal"
        case .update: "update"
        case .awakeable: "awakeable"
        }
    }

    package init?(name: some StringProtocol) {
        guard let kind = Self.allCases.first(where: { $0.description == name }) else { return nil }
        self = kind
    }
}

/// Where the messages of one kind and name wait for the body, in the order in which they were acknowledged.
package struct Mailbox: Hashable, Sendable {
    package var kind: WorkflowMessageKind
    package var name: String

    /// Of what is awaited once: there each look finds the same message.
    package init(awakeable: StepKey) {
        self.init(.awakeable, awakeable.description)
    }

    package init(_ kind: WorkflowMessageKind, _ name: String) {
        self.kind = kind
        self.name = name
    }

    /// Nil for others.
    package var awakeable: StepKey? {
        guard kind == .awakeable, let mark = name.lastIndex(of: "#"),
            let occurrence = UInt64(name[name.index(after: mark)...])
        else { return nil }
        return StepKey(String(name[..<mark]), occurrence)
    }

    /// Kind and name in one text, which no step's name collides with: in keys of the state, and in histories.
    package var text: ByteText { ByteText("\(kind)/\(name)") }

    /// What a sender of such messages is known by: ids of updates and names of signals' senders are apart.
    package func sender(_ name: String) -> ByteText { ByteText("\(kind)/\(name)") }

    /// - Returns: nil unless the text is one of `text`.
    package init?(_ text: ByteText) {
        let parts = text.text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, let kind = WorkflowMessageKind(name: parts[0]) else { return nil }
        self.init(kind, String(parts[1]))
    }
}
