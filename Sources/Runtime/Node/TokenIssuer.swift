import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// An external identity provider whose JSON Web Tokens (JWTs) the fleet accepts.
///
/// Tokens must be signed with RS256, ES256 or EdDSA.
public struct TokenIssuer: Hashable, Sendable {
    /// The path of the issuer's public keys: a JWK Set, as served at its `jwks_uri`. The node reloads the file when it
    /// changes.
    public var keys: String
    /// The exact value that a token's `iss` claim must have.
    public var name: String
    /// A value that a token's `aud` claim must contain.
    public var audience: String
    /// The claim that holds the role: reader, writer, operator or admin. If the claim is a list or has several
    /// words, the most privileged role applies. Dots name a nested claim, as in "realm_access.roles".
    public var roleClaim: String

    /// Creates the settings of an issuer.
    /// - Parameters:
    ///   - keys: the path of a JWK Set.
    ///   - name: the required `iss` claim.
    ///   - audience: the required `aud` claim.
    ///   - roleClaim: the claim that holds the role. The default is "role".
    public init(keys: String, name: String, audience: String, roleClaim: String = "role") {
        (self.keys, self.name, self.audience, self.roleClaim) = (keys, name, audience, roleClaim)
    }
}

extension NodeConfiguration {
    /// What can be known before anybody comes with a token.
    func validateAccess() throws(NodeError) {
        if let problem = BrowserGuard.problem(with: allowedHosts) ?? BrowserGuard.problem(withOrigins: allowedOrigins) {
            throw NodeError(.invalidConfiguration, problem)
        }
        if let tokenIssuer {
            guard certificates != nil else {
                throw NodeError(
                    .invalidConfiguration,
                    "tokens of \(tokenIssuer.name) require certificates: without them, the node authenticates nobody")
            }
            do {
                _ = try OutsideIssuer.readKeys(tokenIssuer.keys)
            } catch {
                throw NodeError(.invalidConfiguration, "\(tokenIssuer.keys): \(error)")
            }
        }
        guard let auditLog else { return }
        do throws(FileError) {
            try AppendedFile.append("", to: auditLog)
        } catch {
            throw NodeError(.invalidConfiguration, "the audit log cannot be written: \(error)")
        }
    }
}
