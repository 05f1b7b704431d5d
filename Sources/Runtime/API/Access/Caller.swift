import FlotillaActors
package import FlotillaIO
import FlotillaWorkflows

/// Who has sent a request.
package struct Caller: Hashable, Sendable {
    /// Where everybody may do everything.
    package static let anybody = Caller(name: "", role: .admin)
    /// Who has sent the request that is being answered.
    @TaskLocal package static var current = anybody

    /// "certificate:alice", "token:7f3a90b2c4d5e6f1:deploy" or "issuer:alice@example.com": as commands and the audit
    /// log name it. Empty for whoever did not have to say.
    package var name: String
    package var role: CertificateRole
    /// Whose tasks a worker may take.
    package var queues: [String] = []

    package init(name: String, role: CertificateRole, queues: [String] = []) {
        (self.name, self.role, self.queues) = (name, role, queues)
    }

    /// Runs `body` in this caller's name.
    func run<Result>(_ body: () async throws -> Result) async rethrows -> Result {
        guard self != .anybody else { return try await body() }
        return try await Caller.$current.withValue(self) {
            try await CommandPrincipal.$current.withValue(name) { try await body() }
        }
    }

    /// Hides awakeable tokens from readers, since a token is the permission to complete its awakeable.
    func redact(_ response: inout [UInt8]) {
        if role == .reader { AwakeableToken.mask(in: &response) }
    }
}

/// By what a request says who sends it.
package struct Credentials: Sendable, CustomStringConvertible, CustomReflectable {
    /// Without "Bearer".
    package var token: String?
    package var certificate: PeerCertificate?

    package init(token: String?, certificate: PeerCertificate?) {
        (self.token, self.certificate) = (token, certificate)
    }

    /// - Throws: 401 for a header that holds no bearer token (RFC 6750, 2.1).
    package init(_ request: HTTPRequest) throws(Problem) {
        certificate = request.peerCertificate
        guard let header = request.header("authorization") else { return }
        let words = header.split(separator: " ", omittingEmptySubsequences: true)
        guard words.count == 2, words[0].lowercased() == "bearer" else {
            throw .unauthenticated("the Authorization header contains no token: expected 'Authorization: Bearer TOKEN'")
        }
        token = String(words[1])
    }

    /// Says nothing of the token, which is a secret.
    package var description: String { token == nil ? "no token" : "a token" }
    package var customMirror: Mirror { Mirror(self, children: []) }
}

extension Problem {
    package static func unauthenticated(_ detail: String, isInvalid: Bool = false) -> Problem {
        var problem = Problem("unauthenticated", "Not authenticated", status: 401, detail)
        problem.challenge = isInvalid ? "Bearer error=\"invalid_token\"" : "Bearer"
        return problem
    }
    package static func forbidden(_ detail: String) -> Problem {
        Problem("forbidden", "Permission denied", status: 403, detail)
    }
}
