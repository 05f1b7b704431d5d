package import FlotillaIO
package import FlotillaValues

/// Lets in whoever has a JSON Web Token of a company's own sign-in service.
package final class OutsideIssuer: Sendable {
    /// The file is read again for a key that it does not have, and not more often than this.
    private static let rereadInterval: Duration = .seconds(10)

    private struct State {
        var keys: TokenIssuerKeys?
        var readAt: WallTime?
    }

    private let keysFile: String
    private let issuer: String
    private let audience: String
    private let roleClaim: String
    private let state = Lock(State())

    /// - Parameters:
    ///   - keysFile: the path of a JWK Set.
    ///   - roleClaim: names the claim that holds a role, or a list of which the strongest counts.
    package init(keysFile: String, issuer: String, audience: String, roleClaim: String) {
        (self.keysFile, self.issuer, self.audience, self.roleClaim) = (keysFile, issuer, audience, roleClaim)
    }

    /// - Throws: what is wrong with the file.
    package static func readKeys(_ path: String) throws -> TokenIssuerKeys {
        try TokenIssuerKeys(jwks: try InputFile.read(path))
    }

    /// - Throws: 401 for a token that is not good; 403 for one without a role.
    package func caller(_ token: String, now: WallTime) throws(Problem) -> Caller {
        let claims: JSONValue
        do throws(TokenError) {
            claims = try verify(token, now)
        } catch {
            throw .unauthenticated(error.description, isInvalid: true)
        }
        let subject = claims["sub"]?.text ?? ""
        let names = claims[roleClaim].map { $0.text.map { [$0] } ?? $0.elements.compactMap(\.text) } ?? []
        // A worker's queues are named by tokens of the fleet alone.
        let roles: [CertificateRole] = [.admin, .operator, .writer, .reader]
        guard let role = roles.first(where: { names.contains($0.rawValue) }) else {
            throw .forbidden(
                "the token of \(subject) has no role: its claim '\(roleClaim)' must be reader, writer, operator or "
                    + "admin")
        }
        return Caller(name: "issuer:\(subject.prefix(200))", role: role)
    }

    private func verify(_ token: String, _ now: WallTime) throws(TokenError) -> JSONValue {
        do throws(TokenError) {
            return try keys(now, isMissingOne: false).verify(token, issuer: issuer, audience: audience, now: now)
        } catch .unknownKey {
            return try keys(now, isMissingOne: true).verify(token, issuer: issuer, audience: audience, now: now)
        }
    }

    /// Issuers change their keys: a file that cannot be read leaves those that are known.
    private func keys(_ now: WallTime, isMissingOne: Bool) throws(TokenError) -> TokenIssuerKeys {
        let keys = state.withLock { state in
            let age = state.readAt.map { Duration.nanoseconds(now.nanoseconds - $0.nanoseconds) }
            if state.keys == nil || isMissingOne, age.map({ $0 < .zero || $0 >= Self.rereadInterval }) ?? true {
                state.readAt = now
                state.keys = (try? Self.readKeys(keysFile)) ?? state.keys
            }
            return state.keys
        }
        guard let keys else { throw .unknownKey }
        return keys
    }
}
