import FlotillaFleet
import FlotillaIO
import FlotillaValues

// Tokens under /v1/tokens. The secret is in the answer to its making, and nowhere else.

extension HTTPAPI {
    func tokenRoutes(for path: [String]) -> [Route]? {
        guard path.starts(with: ["v1", "tokens"]) else { return nil }
        switch path.count {
        case 2: return [("GET", listTokens), ("POST", createToken)]
        case 3: return [("DELETE", { try await revokeToken(path[2], $0) })]
        default: return nil
        }
    }

    private func listTokens(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let tokens = try await node.tokens().sorted { ($0.createdAt, $0.id) < ($1.createdAt, $1.id) }
        return .json(.object(["tokens": .array(tokens.map { .object(Self.members(of: $0)) })]))
    }

    private func createToken(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let body = try request.object(allowing: ["role", "name", "queues", "expires"])
        let name = try body.string("role") ?? ""
        guard let role = CertificateRole(rawValue: name) else {
            let known = CertificateRole.allCases.map(\.rawValue).joined(separator: ", ")
            throw Problem.badRequest(
                name.isEmpty ? "role is missing: expected one of \(known)" : "role \(name): expected one of \(known)")
        }
        var lifetime: Duration?
        if let text = try body.string("expires") {
            lifetime = DurationText.parse(text, limit: DurationText.ageLimit)
            guard let lifetime, lifetime > .zero else {
                throw Problem.badRequest("expires=\(text) is not a duration such as 12h or 90d (at most 3650d)")
            }
        }
        let (token, secret) = try await node.createToken(
            role, name: try body.string("name") ?? "", queues: try body.list("queues") ?? [], lifetime: lifetime)
        var members = Self.members(of: token)
        members["token"] = .string(secret.text)
        var response = HTTPResponse.json(.object(members), status: 201)
        response.headers += [
            (name: "Location", value: "/v1/tokens/\(token.idText)"), (name: "Cache-Control", value: "no-store"),
        ]
        return response
    }

    private func revokeToken(_ text: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        guard let id = AccessToken.id(text), try await node.revokeToken(id) else {
            throw Problem.notFound("there is no token with this ID; GET /v1/tokens lists them with their IDs")
        }
        return HTTPResponse(status: 204)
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

extension JSONObject {
    /// Texts; nil where the member is missing.
    fileprivate func list(_ name: String) throws(Problem) -> [String]? {
        guard let value = self[name], value != .null else { return nil }
        guard case .array(let elements) = value else { throw .badRequest("\(name) is not a list of strings") }
        let texts = elements.compactMap(\.text)
        guard texts.count == elements.count else { throw .badRequest("\(name) is not a list of strings") }
        return texts
    }
}
