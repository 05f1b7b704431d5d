import FlotillaActors
package import FlotillaFleet
package import FlotillaIO
import FlotillaValues

/// Where a node looks tokens up.
package protocol AccessDirectory: Sendable {
    /// Certificates must be of this one.
    var cluster: UInt64 { get }
    var now: WallTime { get }
    /// - Returns: nil where there is none, as after its revocation.
    /// - Throws: 503 while this node may not have heard of revocations.
    func token(_ hash: SHA256Digest) throws(Problem) -> AccessToken?
    func isRevoked(_ certificate: PeerCertificate) -> Bool
}

/// Finds out who sends a request, and whether they may.
package struct AccessControl: Sendable {
    /// Nil: everybody may do everything.
    package var directory: (any AccessDirectory)?
    /// Whoever comes without token and certificate may do everything, as long as a fleet changes over to certificates.
    package var trustsUnnamed = false
    package var showsMetrics = false
    package var issuer: OutsideIssuer?
    package var audit: AuditLog?
    package var browsers = BrowserGuard()

    package init(directory: (any AccessDirectory)?) { self.directory = directory }

    // MARK: Requests

    /// Runs `handler` in the name of the request's sender, if they may use the route.
    package func answer(
        _ request: HTTPRequest, _ route: Route, by handler: () async throws -> HTTPResponse
    ) async throws -> HTTPResponse {
        do throws(Problem) {
            try browsers.check(request, need: route.need)
        } catch {
            let path = route.need == .itsOwnToken ? route.path : request.path
            audit?.refused(try? caller(Credentials(request)), route.method, path, error)
            throw error
        }
        guard let role = role(for: route.need) else { return try await handler() }
        let caller = try admit(as: role, route.method, request.path) { () throws(Problem) in try Credentials(request) }
        do {
            var response = try await caller.run(handler)
            if route.isAudited { audit?.changed(caller, route.method, request.path, status: response.status) }
            caller.redact(&response.body)
            return response
        } catch {
            record(error, of: caller, route, route.method, request.path)
            throw error
        }
    }

    /// The same for a request of the binary client, which follows the rules of `route`.
    /// - Parameter read: decodes the request once its sender is admitted. The subject is the ID or the name that the
    ///   route's path would hold.
    /// - Throws: `Problem` if the request is refused; the errors of `read` and `handler`.
    package func answer<Request>(
        client name: String, _ route: Route, _ credentials: Credentials,
        reading read: () throws -> (request: Request, subject: String?), by handler: (Request) async throws -> [UInt8]
    ) async throws -> [UInt8] {
        guard let role = role(for: route.need) else { return try await handler(read().request) }
        let caller = try admit(as: role, Self.clientMethod, name) { credentials }
        let (request, subject) = try read()
        var path: String { subject.map { "\(name)/\($0)" } ?? name }
        do {
            if let subject { try route.checkSubject(subject) }
            var answer = try await caller.run { try await handler(request) }
            if route.isAudited { audit?.changed(caller, Self.clientMethod, path, status: 200) }
            caller.redact(&answer)
            caller.redactBase64(&answer)
            return answer
        } catch {
            record(error, of: caller, route, Self.clientMethod, path)
            throw error
        }
    }

    /// Admits any role, so that a client learns that its request is unknown rather than that it lacks a role.
    package func admit(unknown name: String, _ credentials: Credentials) throws(Problem) {
        _ = try admit(as: nil, Self.clientMethod, name) { credentials }
    }

    /// The audit log's substitute for an HTTP method.
    private static let clientMethod = "CLIENT"

    private func record(_ error: any Error, of caller: Caller, _ route: Route, _ method: String, _ path: String) {
        let problem = Problem(describing: error)
        if problem.status == 403 { audit?.refused(caller, method, path, problem) }
        if route.isAudited { audit?.changed(caller, method, path, status: problem.status) }
    }

    /// - Returns: nil where nobody has to say who they are.
    private func role(for need: AccessNeed) -> CertificateRole? {
        switch need {
        case .nothing, .itsOwnToken: nil
        case .metrics: showsMetrics ? nil : .reader
        case .role(let role): role
        }
    }

    private func admit(
        as role: CertificateRole?, _ method: String, _ path: String, _ credentials: () throws(Problem) -> Credentials
    ) throws(Problem) -> Caller {
        guard directory != nil else { return .anybody }
        var known: Caller?
        do throws(Problem) {
            let caller = try caller(try credentials())
            known = caller
            if let role, !caller.role.includes(role) {
                throw .forbidden(
                    "\(method) \(path) needs the role \(role.rawValue); \(caller.name) has \(caller.role.rawValue)")
            }
            return caller
        } catch {
            audit?.refused(known, method, path, error)
            throw error
        }
    }

    // MARK: Callers

    /// - Throws: 401 where nobody is named; 503 where this node cannot tell.
    package func caller(_ credentials: Credentials) throws(Problem) -> Caller {
        guard let directory else { return .anybody }
        if let token = credentials.token { return try caller(token, directory) }
        if let certificate = credentials.certificate, let identity = CertificateIdentity(uris: certificate.uris),
            case .client(let name, let role) = identity.subject
        {
            guard identity.cluster == directory.cluster else {
                throw .unauthenticated(
                    "the certificate of \(name) is for cluster \(ClusterName.text(identity.cluster)), but this is "
                        + "cluster "
                        + ClusterName.text(directory.cluster))
            }
            // A connection outlives its handshake, so every request is checked.
            guard directory.now <= certificate.notAfter else {
                throw .unauthenticated(
                    "the certificate of \(name) expired on \(certificate.notAfter.secondText): renew it, and reconnect")
            }
            guard !directory.isRevoked(certificate) else {
                throw .unauthenticated("the certificate of \(name) was revoked: ask an administrator for a new one")
            }
            return Caller(name: "certificate:\(name)", role: role)
        }
        if trustsUnnamed { return .anybody }
        throw .unauthenticated(
            "authentication is required: send a token from 'flotilla token create', or use a client certificate")
    }

    private func caller(_ token: String, _ directory: any AccessDirectory) throws(Problem) -> Caller {
        guard token.hasPrefix(AccessSecret.prefix) else {
            guard let issuer else {
                throw .unauthenticated(
                    "this is not a Flotilla token; those begin with \(AccessSecret.prefix)", isInvalid: true)
            }
            return try issuer.caller(token, now: directory.now)
        }
        guard let known = try directory.token(AccessSecret.hash(of: token)) else {
            throw .unauthenticated(
                "the token is unknown or was revoked: create a new one with 'flotilla token create'",
                isInvalid: true)
        }
        guard !known.hasEnded(at: directory.now.nanoseconds) else {
            throw .unauthenticated(
                "token \(known.idText) has expired: create a new one with 'flotilla token create'", isInvalid: true)
        }
        // Anybody who could reach a node without certificates could have created it.
        guard !known.creator.isEmpty || trustsUnnamed else {
            throw .unauthenticated(
                "token \(known.idText) was created without authentication, so it is not accepted: create a new one "
                    + "with 'flotilla token create' and an admin certificate", isInvalid: true)
        }
        return Caller(name: known.principal, role: known.role, queues: known.queues)
    }
}

extension Caller {
    /// Applies `redact` inside every JSON string that is base64, the encoding of recorded values in replies to clients.
    ///
    /// It works on the bytes, so that it also covers members that replies gain later.
    fileprivate func redactBase64(_ reply: inout [UInt8]) {
        guard role == .reader else { return }
        let quote = UInt8(ascii: "\"")
        var start = 0
        while let end = reply[start...].firstIndex(of: quote) {
            defer { start = end + 1 }
            // Shorter texts cannot hold a token.
            guard end - start >= 40, let plain = Base64Text.decode(String(decoding: reply[start..<end], as: UTF8.self))
            else { continue }
            var masked = plain
            redact(&masked)
            let text = masked == plain ? "" : Base64Text.encode(masked)
            // The length stays, so that any framing stays valid.
            if text.utf8.count == end - start { reply.replaceSubrange(start..<end, with: text.utf8) }
        }
    }
}

extension AccessToken {
    fileprivate var principal: String { "token:\(idText)" + (name.isEmpty ? "" : ":\(name)") }
}
