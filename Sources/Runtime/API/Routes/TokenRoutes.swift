import FlotillaFleet
import FlotillaIO
import FlotillaValues

/// Access tokens. Only the response to its creation has a token's secret.
enum TokenRoutes {
    private static let token: Schema = [
        "id": .text, "role": .text, "createdAt": .moment, "name?": .text, "queues?": .list(.text), "createdBy?": .text,
        "endsAt?": .moment,
    ]

    static let all: [Route] = [
        Route(
            "GET /v1/tokens", .admin, "listTokens", "Lists tokens, without their secrets.",
            returns: ["tokens": .list(token)]
        ) { call in
            let tokens = try await call.node.tokens().sorted { ($0.createdAt, $0.id) < ($1.createdAt, $1.id) }
            return .json(.object(["tokens": .array(tokens.map { .object(members(of: $0)) })]))
        },
        Route(
            "POST /v1/tokens", .admin, "createToken", "Creates a token. Its secret is returned only once.",
            body: [
                "role": .choice(CertificateRole.allCases.map(\.rawValue)), "name?": .text, "queues?": .list(.text),
                "expires?": .duration,
            ], answers: [201: .json(token.with(["token": .text]))], handler: create),
        Route("DELETE /v1/tokens/{id}", .admin, "revokeToken", "Revokes a token.") { call in
            guard let id = AccessToken.id(call[0]), try await call.node.revokeToken(id) else {
                throw Problem.notFound("there is no token with this ID; GET /v1/tokens lists them with their IDs")
            }
            return .done
        },
    ]

    private static func create(_ call: Call) async throws -> HTTPResponse {
        let name = try call.body.string("role") ?? ""
        guard let role = CertificateRole(rawValue: name) else {
            let known = CertificateRole.allCases.map(\.rawValue).joined(separator: ", ")
            throw Problem.badRequest(
                name.isEmpty ? "role is missing: expected one of \(known)" : "role \(name): expected one of \(known)")
        }
        var lifetime: Duration?
        if let text = try call.body.string("expires") {
            lifetime = DurationText.parse(text, limit: DurationText.ageLimit)
            guard let lifetime, lifetime > .zero else {
                throw Problem.badRequest("expires=\(text) is not a duration such as 12h or 90d (at most 3650d)")
            }
        }
        let (token, secret) = try await call.node.createToken(
            role, name: call.body.string("name") ?? "", queues: call.body.list("queues") ?? [], lifetime: lifetime)
        var members = members(of: token)
        members["token"] = .string(secret.text)
        return .json(.object(members), status: 201).located("/v1/tokens", token.idText).with(
            "Cache-Control", "no-store")
    }

    private static func members(of token: AccessToken) -> [String: JSONValue] {
        var members: [String: JSONValue] = [
            "id": .string(token.idText), "role": .string(token.role.rawValue), "createdAt": .time(token.createdAt),
        ]
        if !token.name.isEmpty { members["name"] = .string(token.name) }
        if !token.queues.isEmpty { members["queues"] = .array(token.queues.map(JSONValue.string)) }
        if !token.creator.isEmpty { members["createdBy"] = .string(token.creator) }
        if let end = token.endsAt { members["endsAt"] = .time(end) }
        return members
    }
}
