import FlotillaActors
package import FlotillaIO
import FlotillaValues

/// An audit event: an action that an authenticated caller performed on a run.
public struct WorkflowDeed: Hashable, Codable, Sendable {
    /// The kind of action. The raw value is stored in the run's record.
    public enum Kind: UInt8, Codable, Sendable, CaseIterable {
        /// The run was started.
        case start = 1
        /// The run was forked from another run.
        case fork
        /// Cancellation of the run was requested.
        case cancel
        /// The run was terminated.
        case terminate
        /// The run was paused.
        case pause
        /// The run was resumed.
        case resume
        /// The failed run was retried.
        case retry

        /// Creates a kind from the name of its case.
        /// - Returns: nil if no case has that name.
        public init?(name: String) {
            guard let kind = Self.allCases.first(where: { "\($0)" == name }) else { return nil }
            self = kind
        }

        init(_ action: WorkflowAction) {
            switch action {
            case .cancel: self = .cancel
            case .terminate: self = .terminate
            case .pause: self = .pause
            case .resume: self = .resume
            case .retry: self = .retry
            }
        }
    }

    /// The action.
    public var kind: Kind
    /// The caller: "certificate:NAME", "token:ID:NAME" or "issuer:SUBJECT".
    public var principal: String
    /// The time of the action by the group's clock, in nanoseconds since 1970.
    public var doneAt: Int64

    package init(_ kind: Kind, by principal: String, at time: Int64) {
        (self.kind, self.principal, doneAt) = (kind, principal, time)
    }
}

extension Run {
    /// How many deeds a run keeps: the first, which began it, and the latest.
    package static let deedsMax = 100

    /// Nothing where nobody is known.
    mutating func note(_ kind: WorkflowDeed.Kind, _ context: ApplyContext) {
        guard !context.principal.isEmpty else { return }
        var known = deeds ?? []
        if known.count >= Self.deedsMax { known.remove(at: 1) }
        known.append(WorkflowDeed(kind, by: context.principal, at: context.time))
        deeds = known
    }
}

extension WorkflowDeed {
    package func write(to writer: inout ProtobufWriter) {
        writer.varint(1, UInt64(kind.rawValue))
        writer.string(2, principal)
        writer.signed(3, doneAt)
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        var (kind, principal, time) = (Kind?.none, "", Int64(0))
        while let field = try reader.next() {
            switch field {
            case 1: kind = Kind(rawValue: UInt8(clamping: try reader.varint()))
            case 2: principal = try reader.string()
            case 3: time = try reader.signed()
            default: throw reader.unknownField(in: "a deed")
            }
        }
        guard let kind else { throw WireError(.unknownField, "a deed that this version does not know") }
        self.init(kind, by: principal, at: time)
    }
}
