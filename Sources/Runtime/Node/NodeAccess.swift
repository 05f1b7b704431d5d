import FlotillaAPI
import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues

/// Who may ask this node what, by its configuration and by the tokens that it has heard of.
final class NodeAccess: Sendable {
    let control: AccessControl
    let hearing = ManagementHearing()
    private let known: KnownTokens

    /// Everybody may do everything on a node without certificates.
    init(_ configuration: NodeConfiguration) {
        known = KnownTokens(node: configuration.id.rawValue, hearing: hearing)
        var control = AccessControl(directory: configuration.certificates.map { [known] _ in known })
        control.trustsUnnamed = configuration.certificates?.acceptsPlain ?? false
        control.browsers = BrowserGuard(
            hosts: configuration.allowedHosts,
            isLoopbackOnly: configuration.certificates == nil && !configuration.allowsInsecureListening,
            origins: configuration.allowedOrigins)
        control.showsMetrics = configuration.showsMetrics
        control.issuer = configuration.tokenIssuer.map {
            OutsideIssuer(
                keysFile: $0.keys, issuer: $0.name, audience: $0.audience, roleClaim: $0.roleClaim,
                logger: configuration.logger)
        }
        control.audit = configuration.auditLog.map { path in
            AuditLog(
                path: path, node: configuration.id.rawValue, now: { .now },
                didFail: { [logger = configuration.logger] in
                    logger.error("the audit log cannot be written", ["error": "\($0)"])
                })
        }
        self.control = control
    }

    /// Looks tokens up in what the node knows. Until the task is cancelled.
    func follow(_ services: NodeServices) async {
        guard control.directory != nil else { return }
        known.services.set(services)
        await hearing.run(services.core)
    }

    /// On the loop.
    func tick(_ services: NodeServices) {
        let hasTokens = control.directory != nil && services.directory.read { !$0.tokens.isEmpty }
        hearing.tick(services.core, hasTokens: hasTokens)
        services.directory.refusesTokens.withLock { $0 = hasTokens && !hearing.isFresh(at: services.core.loop.now) }
    }

    /// Returns once the audit log has been written.
    func finish() async { await control.audit?.finish() }
}

/// The tokens that a running node knows.
private final class KnownTokens: AccessDirectory {
    let services = WeakBox<NodeServices>()
    private let node: UInt64
    private let hearing: ManagementHearing

    init(node: UInt64, hearing: ManagementHearing) { (self.node, self.hearing) = (node, hearing) }

    var cluster: UInt64 { services.value?.identity.cluster ?? 0 }
    var now: WallTime { services.value?.core.loop.wallNow ?? .now }

    func isRevoked(_ certificate: PeerCertificate) -> Bool {
        services.value?.security?.revocations.contains(certificate) ?? false
    }

    func token(_ hash: SHA256Digest) throws(Problem) -> AccessToken? {
        guard let services = services.value, hearing.isFresh(at: services.core.loop.now) else {
            throw .unavailable(
                "node \(node) has had no contact with the management group for \(ManagementHearing.limit), so it "
                    + "cannot check whether the token was revoked. The fleet may have lost its majority: use another "
                    + "node, or a client certificate")
        }
        return services.directory.read { $0.tokens[hash] }
    }
}
