import FlotillaActors
package import FlotillaIO
import FlotillaValues

/// What a fleet knows of a secret that lets a person or a program in. The secret itself is nowhere but with its owner.
package struct AccessToken: Hashable, Sendable {
    /// Of one worker's token; more are refused.
    package static let queuesMax = 100
    package static let queueBytesMax = 128

    /// Random; how people and logs name it.
    package var id: UInt64
    /// Of its owner; may be empty.
    package var name: String
    package var role: CertificateRole
    /// Whose tasks a worker may take; ascending, and empty for other roles.
    package var queues: [String]
    /// Of the whole secret.
    package var hash: SHA256Digest
    /// Who made it.
    package var creator: String
    /// Group time, in nanoseconds since 1970; the state sets it.
    package var createdAt: Int64
    /// From then on it is refused, in nanoseconds since 1970; nil for never.
    package var endsAt: Int64?

    package init(
        id: UInt64, name: String = "", role: CertificateRole, queues: [String] = [], hash: SHA256Digest,
        creator: String = "", createdAt: Int64 = 0, endsAt: Int64? = nil
    ) {
        self.id = id
        self.name = name
        self.role = role
        self.queues = Set(queues).sorted()
        self.hash = hash
        self.creator = creator
        self.createdAt = createdAt
        self.endsAt = endsAt
    }

    package func hasEnded(at time: Int64) -> Bool { endsAt.map { $0 <= time } ?? false }

    /// Why it cannot be; nil if it can.
    package var problem: String? {
        if !name.isEmpty, !CertificateIdentity.isClientName(name) {
            return "'\(name)' is no name for a token: write up to \(CertificateIdentity.clientNameBytesMax) letters, "
                + "digits, dots, hyphens and underscores"
        }
        guard (role == .worker) != queues.isEmpty else {
            return role == .worker
                ? "a worker's token names the queues whose tasks it may take" : "only a worker's token names queues"
        }
        guard queues.count <= Self.queuesMax,
            queues.allSatisfy({ (1...Self.queueBytesMax).contains($0.utf8.count) })
        else { return "a token names \(Self.queuesMax) queues at most, of 1 to \(Self.queueBytesMax) bytes each" }
        return nil
    }

    // MARK: Ids

    /// As `flotilla token list` shows it.
    package var idText: String { Self.text(of: id) }

    package static func text(of id: UInt64) -> String {
        let digits = String(id, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }

    /// - Returns: nil unless the text is what `text(of:)` gives.
    package static func id(_ text: String) -> UInt64? {
        UInt64(text, radix: 16).flatMap { Self.text(of: $0) == text ? $0 : nil }
    }
}

/// The secret of a token. It is shown once, to whoever asked for the token, and has no description that a log could
/// show.
package struct AccessSecret: Sendable, CustomStringConvertible, CustomReflectable {
    /// By it people, and programs that look for leaked secrets, know what they have found.
    package static let prefix = "flt_"

    package let text: String

    /// - Parameter random: 32 bytes that nobody can guess.
    package init(random: (UInt64, UInt64, UInt64, UInt64)) {
        let words = [random.0, random.1, random.2, random.3]
        let bytes = words.flatMap { word in (0..<8).map { UInt8(truncatingIfNeeded: word >> ($0 * 8)) } }
        text = Self.prefix + Base64URL.encode(bytes)
    }

    package static func hash(of text: String) -> SHA256Digest { SHA256Digest(of: Array(text.utf8)) }

    package var description: String { "\(Self.prefix)..." }
    package var customMirror: Mirror { Mirror(self, children: []) }
}
