import FlotillaAPI
import FlotillaIO
import FlotillaNode

/// The options of `flotilla node run` about who may ask, and who did.
enum AccessOptions {
    static let allowHost = CommandDescription.Option.value(
        "allow-host", "NAME,...", "host names that HTTP requests may use, beside localhost and IP addresses")

    static let options: [CommandDescription.Option] = [
        .value(
            "audit-log", "FILE",
            "log denied requests and operators' changes to this file, as JSON lines (default: none)"),
        allowHost,
        .value("allow-origin", "ORIGIN,...", "sites whose pages may read streams with a stream token (default: none)"),
        .flag("open-metrics", "serve /metrics without authentication"),
        .value("jwks", "FILE", "accept JSON Web Tokens (JWT) signed by the keys in this JWK Set"),
        .value("issuer", "URL", "with --jwks: the required issuer (iss claim)"),
        .value("audience", "NAME", "with --jwks: the required audience (aud claim)"),
        .value(
            "role-claim", "NAME",
            "with --jwks: the claim that contains the role, such as realm_access.roles (default: role)"),
    ].under("Authentication and audit")

    static func hosts(_ options: ParsedOptions) throws(UsageError) -> [String] {
        let hosts = (options.string("allow-host") ?? "").split { $0 == "," || $0 == " " }.map(String.init)
        if let problem = BrowserGuard.problem(with: hosts) { throw options.fail("--allow-host: \(problem)") }
        return hosts
    }

    static func apply(_ options: ParsedOptions, to configuration: inout NodeConfiguration) throws(UsageError) {
        configuration.allowedHosts = try hosts(options)
        if let origins = options.string("allow-origin")?.split(whereSeparator: ", ".contains).map(String.init) {
            if let problem = BrowserGuard.problem(withOrigins: origins) {
                throw options.fail("--allow-origin: \(problem)")
            }
            configuration.allowedOrigins = origins
        }
        configuration.auditLog = options.string("audit-log")
        configuration.showsMetrics = options.has("open-metrics")
        guard let keys = options.string("jwks") else {
            if let name = ["issuer", "audience", "role-claim"].first(where: options.has) {
                throw options.fail("--\(name) requires --jwks")
            }
            return
        }
        guard let issuer = options.string("issuer"), let audience = options.string("audience") else {
            throw options.fail("--jwks requires --issuer and --audience")
        }
        configuration.tokenIssuer = TokenIssuer(
            keys: keys, name: issuer, audience: audience, roleClaim: options.string("role-claim") ?? "role")
    }
}
