import FlotillaAPI
import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// A stream token is signed and not stored, so a browser costs the management group nothing. The key is the hash of an
// access token whose secret nobody has. Revoking that one revokes all stream tokens.

/// The claims of a stream token. Times are in nanoseconds since 1970.
private struct StreamGrant {
    var runID: RunID
    var keyCreatedAt: Int64
    var expiresAt: Int64

    func token(for id: String, key: AccessToken) -> String {
        let claims = "\(runID).\(String(keyCreatedAt, radix: 36)).\(String(expiresAt, radix: 36))"
        return "\(claims).\(Base64URL.encode(HMACSHA256.code(of: Array("\(claims)/\(id)".utf8), key: key.hash.bytes)))"
    }

    static func unverified(_ token: String) -> StreamGrant? {
        let parts = token.split(separator: ".")
        guard parts.count == 4, let runID = RunID(String(parts[0])), let keyCreatedAt = Int64(parts[1], radix: 36),
            let expiresAt = Int64(parts[2], radix: 36)
        else { return nil }
        return StreamGrant(runID: runID, keyCreatedAt: keyCreatedAt, expiresAt: expiresAt)
    }
}

extension NodeServices {
    /// Other tokens have random IDs. A fixed one lets only one of several concurrent requests create the key.
    private static let keyID: UInt64 = 1
    /// The time that a node may take to learn of a new key, in nanoseconds.
    private static let keyDelay: Int64 = 10_000_000_000

    private var streamKey: AccessToken? { directory.read { $0.tokens.values.first { $0.id == Self.keyID } } }

    func streamToken(for id: String, lifetime: Duration) async throws -> StreamToken {
        guard lifetime > .zero, lifetime <= .days(1) else {
            throw WorkflowError(.invalidInput, "the lifetime of a stream token must be positive, and at most 24 hours")
        }
        guard core.featureLevel.agreed >= FeatureLevel.release4 else {
            throw WorkflowError(.wrongState, "a stream token needs version 0.3.0 on all nodes")
        }
        let runID = try await router.perform(DescribeRun(id: id), on: id).info.runID
        let key = try await keyForSigning()
        let grant = StreamGrant(
            runID: runID, keyCreatedAt: key.createdAt,
            expiresAt: core.loop.wallNow.nanoseconds + lifetime.clampedNanoseconds)
        return StreamToken(
            path: "/v1/workflows/\(PercentEncoding.encode(id))/tokens/\(grant.token(for: id, key: key))/stream",
            expiresAt: grant.expiresAt)
    }

    private func keyForSigning() async throws -> AccessToken {
        if let key = streamKey { return key }
        let random = environment.random
        let hash = AccessSecret.hash(of: AccessSecret(random: (random(), random(), random(), random())).text)
        do {
            try await manage([
                .createToken(
                    AccessToken(id: Self.keyID, name: "stream-tokens", role: .reader, hash: hash, creator: "flotilla"))
            ])
        } catch  where streamKey != nil {
            // Another request has created it meanwhile.
        } catch let error as NodeError {
            throw WorkflowError(.unavailable, "the key of the stream tokens cannot be created: \(error.message)")
        }
        guard let key = streamKey else {
            throw WorkflowError(.unavailable, "the key of the stream tokens is new; try again")
        }
        return key
    }

    fileprivate func grant(of token: String, for id: String) throws(Problem) -> StreamGrant {
        guard !directory.refusesTokens.withLock({ $0 }) else {
            throw .unavailable("this node cannot check whether the token was revoked; use another node")
        }
        let invalid = Problem.unauthenticated(
            "the stream token is not valid for this run, or was revoked", isInvalid: true)
        guard let grant = StreamGrant.unverified(token) else { throw invalid }
        let (now, key) = (core.loop.wallNow.nanoseconds, streamKey)
        if grant.keyCreatedAt > max(key?.createdAt ?? .min, now - Self.keyDelay),
            grant.keyCreatedAt < now + Self.keyDelay
        {
            throw .unavailable("this node does not have the token's key yet; try again")
        }
        // The time that a comparison of hashes takes says nothing about the signature.
        guard let key, AccessSecret.hash(of: grant.token(for: id, key: key)) == AccessSecret.hash(of: token) else {
            throw invalid
        }
        guard now < grant.expiresAt else { throw .unauthenticated("the stream token has expired", isInvalid: true) }
        return grant
    }
}

extension Node {
    func createStreamToken(for id: String, lifetime: Duration) async throws -> StreamToken {
        try await running().streamToken(for: id, lifetime: lifetime)
    }

    func read(_ request: ReadStream, token: String) async throws -> WorkflowStreamPage {
        let services = try await running()
        var request = request
        request.runID = try services.grant(of: token, for: request.id).runID
        let page = try await services.router.perform(request, on: request.id)
        // The token may have expired during the wait.
        _ = try services.grant(of: token, for: request.id)
        return page
    }
}
