import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// The credentials of a node's connections, renewed when their files change.
final class NodeSecurity: Sendable {
    /// How often the files are looked at.
    static let checkInterval: Duration = .seconds(10)

    private struct State {
        var stamps: [FileStamp?]
        /// Why the files that are there now are not used.
        var problem: String?
    }

    private let files: NodeCertificates
    /// Whose certificate it is.
    let identity: CertificateIdentity
    /// Between nodes: both ends have certificates, and are known by their ids rather than by their addresses.
    let peers: TLSSettings
    /// Of `FlotillaClient`s, which may come with a token instead of a certificate.
    let clients: TLSSettings
    let http: TLSSettings
    let revocations: NodeRevocations
    private let state: Lock<State>
    /// Keeps the periodic check and SIGHUP from replacing newer files with older ones.
    private let renewal = Lock(())

    /// - Throws: `NodeError` with `invalidConfiguration`, which names the file and what to do.
    init(_ files: NodeCertificates, node: NodeID, logger: FlotillaLogger) throws(NodeError) {
        let stamps = Self.stamps(files)
        let (credentials, identity) = try Self.read(files, node: node)
        revocations = try NodeRevocations(files, trusting: credentials)
        self.files = files
        self.identity = identity
        let didFail = Self.reporting(to: logger)
        var options = TLSSettings.Options.frames
        options.acceptsPlain = files.acceptsPlain
        options.clientCertificate = .optional
        options.didFail = didFail
        clients = TLSSettings(credentials, options: options)
        options.clientCertificate = .required
        // The transport has errors of its own.
        options.didFail = nil
        options.serverCheck = .chainOnly
        peers = TLSSettings(credentials, options: options)
        options = .http
        options.didFail = didFail
        options.acceptsPlain = files.acceptsPlain
        options.clientCertificate = .optional
        http = TLSSettings(credentials, options: options)
        state = Lock(State(stamps: stamps))
    }

    /// Says why clients do not get through: once a second at most, and the same once a minute, since most try again.
    private static func reporting(to logger: FlotillaLogger) -> @Sendable (_ address: String, _ why: String) -> Void {
        let last = Lock((why: "", at: ContinuousClock.now - .seconds(1)))
        return { address, why in
            let isNew = last.withLock { last in
                let pause: Duration = last.why == why ? .seconds(60) : .seconds(1)
                guard last.at.duration(to: .now) >= pause else { return false }
                last = (why, .now)
                return true
            }
            if isNew { logger.info("a client failed to connect", ["from": address, "reason": why]) }
        }
    }

    private static func read(
        _ files: NodeCertificates, node: NodeID
    ) throws(NodeError) -> (TLSCredentials, CertificateIdentity) {
        let credentials: TLSCredentials
        do throws(TLSCredentialsError) {
            credentials = try TLSCredentials(
                certificate: files.certificate, key: files.key, authorities: files.authorities)
        } catch {
            throw NodeError(.invalidConfiguration, error.message)
        }
        guard let identity = credentials.own?.identity, case .node(node.rawValue) = identity.subject else {
            throw NodeError(
                .invalidConfiguration,
                "\(files.certificate) is not the certificate of \(node), which has the URI "
                    + "spiffe://CLUSTER/node/\(node.rawValue): create one with 'flotilla certs create-node "
                    + "\(node.rawValue)'. In a certificate from another CA, CLUSTER must be \(ClusterName.rule)"
            )
        }
        return (credentials, identity)
    }

    // MARK: Renewal

    /// Has new connections use what the files hold now, if that can be used; else those that were read last stay.
    /// - Parameter isForced: also where the files look as they did.
    func renew(isForced: Bool, logger: FlotillaLogger) {
        renewal.withLock { _ in
            let stamps = Self.stamps(files)
            let isChanged = isForced || state.withLock { $0.stamps != stamps }
            if isChanged { renewCredentials(stamps, logger: logger) }
            revocations.reload(trusting: peers.credentials, isForced: isChanged, logger: logger)
        }
    }

    private func renewCredentials(_ stamps: [FileStamp?], logger: FlotillaLogger) {
        do throws(NodeError) {
            let (credentials, identity) = try Self.read(files, node: NodeID(nodeID))
            guard identity == self.identity else {
                throw NodeError(
                    .invalidConfiguration,
                    "\(files.certificate) has a different cluster ID than the previous certificate")
            }
            for settings in [peers, clients, http] { settings.replace(with: credentials) }
            state.withLock { $0 = State(stamps: stamps) }
            logger.info(
                "reloaded the node's certificate", ["until": credentials.notAfter?.rfc3339 ?? "unknown"])
        } catch {
            state.withLock { $0 = State(stamps: stamps, problem: error.message) }
            logger.error("the new certificate cannot be used; keeping the old one", ["reason": error.message])
        }
    }

    private var nodeID: UInt64 { if case .node(let id) = identity.subject { id } else { 0 } }

    /// Until the task is cancelled.
    func follow(on loop: any Loop, logger: FlotillaLogger) async {
        var logged: [String] = []
        while true {
            renew(isForced: false, logger: logger)
            let warnings = [endWarning(at: loop.wallNow)].compactMap(\.self) + revocations.warnings(at: loop.wallNow)
            for warning in warnings where !logged.contains(warning) { logger.warning(warning) }
            logged = warnings
            do { try await loop.sleep(for: Self.checkInterval) } catch { return }
        }
    }

    /// When the certificate in force expires.
    var notAfter: WallTime? { peers.credentials.notAfter }

    /// What an operator should see to.
    func warnings(at now: WallTime) -> [String] {
        let problem = state.withLock { $0.problem }.map {
            "the new certificate cannot be used, so the old one is kept: \($0)"
        }
        return [problem, endWarning(at: now)].compactMap(\.self) + revocations.warnings(at: now)
    }

    private func endWarning(at now: WallTime) -> String? {
        guard let notAfter, peers.credentials.own?.endsSoon(at: now) == true else { return nil }
        return MachineStatus.certificateWarningPrefix
            + "\(files.certificate)) \(notAfter > now ? "expires" : "expired") on \(notAfter.rfc3339.prefix(10)): "
            + "renew it with 'flotilla certs create-node \(nodeID) --overwrite'; the node reloads it without "
            + "a restart"
    }

    private static func stamps(_ files: NodeCertificates) -> [FileStamp?] {
        [files.certificate, files.key, files.authorities].map(FileStamp.init)
    }
}
