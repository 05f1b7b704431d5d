import FlotillaIO

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaValues

/// What a node knows of tokens, as the test says.
final class FakeAccessDirectory: AccessDirectory {
    struct State: Sendable {
        var now = WallTime(nanoseconds: TokenSamples.now * 1_000_000_000)
        var tokens: [SHA256Digest: AccessToken] = [:]
        var revoked: Set<PeerCertificate> = []
        /// Nothing was heard of the management group for too long.
        var isDeaf = false
    }
    let cluster: UInt64 = 0xC0FFEE
    let state = Lock(State())

    var now: WallTime { state.withLock { $0.now } }

    func token(_ hash: SHA256Digest) throws(Problem) -> AccessToken? {
        guard !state.withLock({ $0.isDeaf }) else { throw .unavailable("nothing was heard") }
        return state.withLock { $0.tokens[hash] }
    }

    func isRevoked(_ certificate: PeerCertificate) -> Bool { state.withLock { $0.revoked.contains(certificate) } }

    /// Makes a token.
    /// - Returns: its secret.
    func make(
        _ role: CertificateRole, name: String = "", lifetime: Duration? = nil, creator: String = "certificate:admin"
    ) -> String {
        let id = state.withLock { UInt64($0.tokens.count + 1) }
        let secret = AccessSecret(random: (id, 2, 3, 4)).text
        let token = AccessToken(
            id: id, name: name, role: role, queues: role == .worker ? ["mail"] : [],
            hash: AccessSecret.hash(of: secret), creator: creator,
            endsAt: lifetime.map { now.nanoseconds + $0.clampedNanoseconds })
        state.withLock { $0.tokens[token.hash] = token }
        return secret
    }
}

extension PeerCertificate {
    /// Of a client of the fake directory's cluster.
    static func client(_ name: String, _ role: CertificateRole, cluster: UInt64 = 0xC0FFEE) -> PeerCertificate {
        var certificate = PeerCertificate(commonName: name, notAfter: WallTime(nanoseconds: .max))
        certificate.uris = CertificateIdentity(cluster: cluster, .client(name: name, role: role)).map { [$0.uri] } ?? []
        return certificate
    }
}

extension HTTPRequest {
    init(
        _ method: String, _ path: String, bearer token: String? = nil, certificate: PeerCertificate? = nil,
        body: String = ""
    ) {
        self.init(
            method: method, path: path, segments: path.split(separator: "/").map(String.init),
            headers: token.map { [("authorization", "Bearer \($0)")] } ?? [], body: Array(body.utf8))
        peerCertificate = certificate
    }
}

extension HTTPResponse {
    var detail: String { (try? JSONValue(parsing: body))?["detail"]?.text ?? "" }
    func header(_ name: String) -> String? { headers.first { $0.name == name }?.value }
}
