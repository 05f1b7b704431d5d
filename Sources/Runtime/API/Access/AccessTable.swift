package import FlotillaIO
import FlotillaValues

/// What a request needs of whoever sends it.
package enum AccessNeed: Hashable, Sendable, CustomStringConvertible {
    /// Whoever reaches the node may ask.
    case nothing
    /// The path holds a secret, which is the permission.
    case itsOwnToken
    /// A reader's, unless the node shows its metrics to everybody.
    case metrics
    case role(CertificateRole)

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

/// What one route needs, or one request of a binary client. What a route takes and answers stands beside it: see `says`.
package struct AccessRule: Hashable, Sendable {
    package var method: String
    /// Parts in braces stand for any text.
    package var path: String
    package var need: AccessNeed
    /// Nil for what binary clients ask.
    package var description: RouteDescription?
    fileprivate let parts: [String]

    /// - Parameter path: such as "/v1/workflows/{id}".
    package init(_ method: String, _ path: String, _ need: AccessNeed) {
        (self.method, self.path, self.need) = (method, path, need)
        parts = path.split(separator: "/").map(String.init)
    }

    /// The same for a role.
    package init(_ method: String, _ path: String, _ role: CertificateRole) { self.init(method, path, .role(role)) }

    /// Whether it lets a role ask over HTTP.
    func isFor(_ role: CertificateRole) -> Bool {
        guard method != AccessTable.clientMethod else { return false }
        return switch need {
        case .nothing, .itsOwnToken: true
        case .metrics: role.includes(.reader)
        case .role(let needed): role.includes(needed)
        }
    }

    /// The names in the path's braces.
    package var parameters: [String] {
        parts.filter { $0.hasPrefix("{") }.map { String($0.dropFirst().dropLast()) }
    }

    fileprivate func matches(_ method: String, _ path: [String]) -> Bool {
        self.method == method && parts.count == path.count
            && zip(parts, path).allSatisfy { $0.hasPrefix("{") || $0 == $1 }
    }
}

/// Who may ask what: all of it, for HTTP and binary clients alike.
package struct AccessTable: Sendable {
    /// The method of what binary clients ask; its path is the request's name.
    package static let clientMethod = "CLIENT"

    package let rules: [AccessRule]

    /// - Parameter features: what stands beside workflows and the fleet.
    package init(features: [AccessRule] = []) { rules = Self.workflows + Self.fleet + Self.node + features }

    /// - Returns: an administrator's role for what no rule names.
    package func need(_ method: String, _ path: [String]) -> AccessNeed {
        rule(method, path)?.need ?? .role(.admin)
    }

    package func rule(_ method: String, _ path: [String]) -> AccessRule? { rules.first { $0.matches(method, path) } }

    /// For docs/reference/http-roles.md: a row for each path.
    package var markdown: String {
        var (paths, needs) = ([String](), [String: [AccessRule]]())
        for rule in rules where rule.method != Self.clientMethod {
            if needs[rule.path] == nil { paths.append(rule.path) }
            needs[rule.path, default: []].append(rule)
        }
        let rows = paths.map { path in
            let whom = needs[path, default: []].map { "\($0.method) \($0.need)" }.joined(separator: ", ")
            return "| `\(path)` | \(whom) |\n"
        }
        return "| path | who may |\n| --- | --- |\n" + rows.joined()
    }
}
