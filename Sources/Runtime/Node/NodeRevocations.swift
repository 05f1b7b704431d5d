import FlotillaIO
import FlotillaValues

/// The client certificates that a node refuses, reloaded when their revocation list changes.
final class NodeRevocations: Sendable {
    private struct State {
        var revocations: Revocations
        var stamp: FileStamp?
        /// Why the file that is there now is not used.
        var problem: String?
    }

    private let path: String
    /// A path that the user has set must exist. The default one need not.
    private let isRequired: Bool
    private let state: Lock<State>

    /// - Throws: `NodeError` if the list is damaged. Starting without it would admit revoked clients.
    init(_ files: NodeCertificates, trusting credentials: TLSCredentials) throws(NodeError) {
        let folder = files.authorities.lastIndex(of: "/").map { String(files.authorities[...$0]) } ?? ""
        path = files.revocationList ?? folder + CertificateFolder.revocationList
        isRequired = files.revocationList != nil
        let stamp = FileStamp(path)
        do throws(TLSCredentialsError) {
            let revocations =
                stamp != nil || isRequired ? try Revocations(file: path, trusting: credentials) : Revocations()
            state = Lock(State(revocations: revocations, stamp: stamp))
        } catch {
            throw NodeError(.invalidConfiguration, error.message)
        }
    }

    func contains(_ certificate: PeerCertificate) -> Bool {
        guard let id = certificate.id else { return false }
        return state.withLock { $0.revocations.certificates.contains(id) }
    }

    /// Reads the file if it has changed. If it cannot be used, the previous list stays in force.
    /// - Parameter isForced: also if it has not changed, as when the trusted CAs have.
    func reload(trusting credentials: TLSCredentials, isForced: Bool, logger: FlotillaLogger) {
        let stamp = FileStamp(path)
        let former = state.withLock { $0 }
        guard isForced || stamp != former.stamp else { return }
        do throws(TLSCredentialsError) {
            var revocations =
                stamp != nil || isRequired ? try Revocations(file: path, trusting: credentials) : Revocations()
            // The list of another CA, copied here by mistake, must not readmit anybody.
            if !revocations.unknownIssuers.isEmpty {
                revocations.certificates.formUnion(former.revocations.certificates)
            }
            state.withLock { $0 = State(revocations: revocations, stamp: stamp) }
            guard stamp != nil || former.stamp != nil else { return }
            logger.info("reloaded the revocation list", ["revoked": "\(revocations.certificates.count)"])
        } catch {
            state.withLock { ($0.stamp, $0.problem) = (stamp, error.message) }
        }
    }

    func warnings(at now: WallTime) -> [String] {
        let (revocations, problem) = state.withLock { ($0.revocations, $0.problem) }
        if let problem { return ["the new revocation list cannot be used, so the previous one is kept: \(problem)"] }
        var warnings = revocations.unknownIssuers.map {
            "the revocation list of \($0) in \(path) is ignored, because this node does not trust that CA: "
                + "remove the list, or add the CA to the trusted ones"
        }
        if let due = revocations.nextUpdate, due < now {
            warnings.append(
                "the revocation list \(path) still applies, but its update was due on \(due.rfc3339.prefix(10)): "
                    + "install the CA's current list")
        }
        return warnings
    }
}
