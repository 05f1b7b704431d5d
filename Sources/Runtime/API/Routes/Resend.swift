import FlotillaRuns
import FlotillaValues

/// Whether a client may send a request again if it does not know the outcome, as after a failover.
package enum Resend: Sendable {
    /// A second request could undo another client's change, or act on a new run with the same ID.
    case never
    case always
    /// If its body has an `id`.
    case withID
    /// If its body has a `sender` and a `number`.
    case withSender

    package func allows(_ body: [UInt8]) -> Bool {
        guard self == .withID || self == .withSender else { return self == .always }
        guard let members = Self.members(body), members[self == .withID ? "id" : "sender"] ?? .null != .null else {
            return false
        }
        // A second start would deliver its signal again, or replace the run that the first one has finished.
        let reuse = members["options"]?.members["reuseId"] ?? .null
        return members["signal"] ?? .null == .null && (reuse == .null || reuse == .string("never"))
    }

    /// Returns a body with a new ID or sender, unless it has one.
    package func identifying(_ body: [UInt8], with id: () -> String) -> [UInt8] {
        // Each job of a batch has its own ID.
        guard self == .withID || self == .withSender, let members = Self.members(body), members["jobs"] == nil,
            let start = body.firstIndex(of: UInt8(ascii: "{"))
        else { return body }
        let names = self == .withID ? ["id"] : ["sender", "number"]
        guard names.allSatisfy({ members[$0] == nil }) else { return body }
        let added =
            self == .withID
            ? #""id":"\#(id())""# : #""number":1,"sender":"\#(RunMessages.Sender.singlePrefix)\#(id())""#
        // The rest stays as it is, because a job delivers its body byte for byte.
        return Array(body[...start]) + added.utf8 + (members.isEmpty ? "" : ",").utf8 + body[(start + 1)...]
    }

    private static func members(_ body: [UInt8]) -> [String: JSONText]? {
        (try? JSONText.members(of: body)).map { Dictionary($0) { $1 } }
    }
}
