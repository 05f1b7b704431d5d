package import FlotillaIO
package import FlotillaValues

/// Lets in whoever has a JSON Web Token of a company's own sign-in service.
package final class OutsideIssuer: Sendable {
    private struct State {
        var keys: TokenIssuerKeys?
        /// Of the file when it was last read; the outer nil until then.
        var stamp: FileStamp??
        /// Whether that read failed. The cause may pass without a change of the stamp, as wrong permissions do.
        var isStale = false
    }

    private let keysFile: String
    private let issuer: String
    private let audience: String
    private let roleClaim: String
    private let logger: FlotillaLogger
    private let state = Lock(State())

    /// - Parameters:
    ///   - keysFile: the path of a JWK Set.
    ///   - roleClaim: names the claim that holds the roles, of which the strongest counts. Dots lead into objects.
    package init(
        keysFile: String, issuer: String, audience: String, roleClaim: String, logger: FlotillaLogger = .silent
    ) {
        self.logger = logger
        (self.keysFile, self.issuer, self.audience, self.roleClaim) = (keysFile, issuer, audience, roleClaim)
    }

    /// - Throws: what is wrong with the file.
    package static func readKeys(_ path: String) throws -> TokenIssuerKeys {
        try TokenIssuerKeys(jwks: try InputFile.readText(path))
    }

    /// - Throws: 401 for a token that is not good; 403 for one without a role.
    package func caller(_ token: String, now: WallTime) throws(Problem) -> Caller {
        let claims: JSONValue
        do throws(TokenError) {
            guard let keys = currentKeys() else { throw .unknownKey }
            claims = try keys.verify(token, issuer: issuer, audience: audience, now: now)
        } catch {
            throw .unauthenticated(error.description, isInvalid: true)
        }
        let subject = claims["sub"]?.text ?? ""
        // Auth0 names claims by URLs, which have dots; Keycloak nests them. A scope is a list of words.
        let claim = claims[roleClaim] ?? roleClaim.split(separator: ".").reduce(claims) { $0?[String($1)] }
        let names = claim?.text?.split(separator: " ").map(String.init) ?? claim?.elements.compactMap(\.text) ?? []
        // A worker's queues are named by tokens of the fleet alone.
        let roles: [CertificateRole] = [.admin, .operator, .writer, .reader]
        guard let role = roles.first(where: { names.contains($0.rawValue) }) else {
            throw .forbidden(
                "the token of \(subject) has no role: its claim '\(roleClaim)' must be reader, writer, operator or "
                    + "admin")
        }
        return Caller(name: "issuer:\(subject.prefix(200))", role: role)
    }

    /// Checks the file for every token, which costs far less than the signature. A withdrawn key thus stops working
    /// at once.
    private func currentKeys() -> TokenIssuerKeys? {
        state.withLock { state in
            let stamp = FileStamp(keysFile)
            let isNew = state.stamp != .some(stamp)
            guard isNew || state.isStale else { return state.keys }
            (state.stamp, state.isStale) = (.some(stamp), false)
            do {
                state.keys = try Self.readKeys(keysFile)
            } catch let error as TokenKeysError where error.isEmptySet {
                state.keys = nil
                logger.error(
                    "the issuer has no usable keys; refusing its tokens", ["file": keysFile, "reason": "\(error)"])
            } catch {
                state.isStale = true
                guard isNew else { return state.keys }
                logger.error(
                    "the issuer's keys cannot be read; keeping the old ones", ["file": keysFile, "reason": "\(error)"])
            }
            return state.keys
        }
    }
}
