package import FlotillaIO
import FlotillaValues

/// The permission that a route requires.
package enum AccessNeed: Hashable, Sendable, CustomStringConvertible {
    /// The route needs no authentication.
    case nothing
    /// The path holds a secret, which is the permission.
    case itsOwnToken
    /// A reader's, unless the node shows its metrics to everybody.
    case metrics
    case role(CertificateRole)

    package static let (reader, writer, worker) = (role(.reader), role(.writer), role(.worker))
    package static let (`operator`, admin) = (role(.operator), role(.admin))

    func admits(_ role: CertificateRole) -> Bool {
        switch self {
        case .nothing, .itsOwnToken: true
        case .metrics: role.includes(.reader)
        case .role(let needed): role.includes(needed)
        }
    }

    /// Whether it may be refused for who asks.
    var isGuarded: Bool {
        switch self {
        case .nothing, .itsOwnToken: false
        case .metrics, .role: true
        }
    }

    package var description: String {
        switch self {
        case .nothing: "anybody"
        case .itsOwnToken: "anybody with the token in the path"
        case .metrics: "`reader`, or anybody with `--open-metrics`"
        case .role(let role): "`\(role.rawValue)`"
        }
    }
}

extension CertificateRole {
    /// Whether it includes what another one may do. Each of reader, writer, operator and admin includes those before
    /// it; a worker may do nothing but its own.
    package func includes(_ other: CertificateRole) -> Bool {
        let ranks: [CertificateRole] = [.reader, .writer, .operator, .admin]
        guard self != .admin, let rank = ranks.firstIndex(of: self), let needed = ranks.firstIndex(of: other) else {
            return self == .admin || self == other
        }
        return rank >= needed
    }
}
