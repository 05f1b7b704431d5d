import FlotillaFleet
import FlotillaIO
import FlotillaValues

// Backups under /v1/backups; the hold and the time under /v1/fleet.

extension HTTPAPI {
    func recoveryRoutes(for path: [String]) -> [Route]? {
        guard path.first == "v1", path.count > 1 else { return nil }
        switch (path[1], path.count) {
        case ("backups", 2): return [("POST", beginBackup)]
        case ("backups", 3): return [("DELETE", { try await endBackup(path[2], $0) })]
        case ("backups", 5) where path[3] == "parts":
            return [("GET", { try await part(path[4], ofBackup: path[2], $0) })]
        case ("fleet", 3) where path[2] == "hold":
            return [("GET", holdStatus), ("POST", { try await changeHold($0, by: node.holdFleet) })]
        case ("fleet", 3) where path[2] == "resume":
            return [("POST", { try await changeHold($0, by: node.resumeFleet) })]
        case ("fleet", 3) where path[2] == "reset-time": return [("POST", resetTime)]
        default: return nil
        }
    }

    private func beginBackup(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        _ = try request.optionalObject(allowing: [])
        let (id, manifest) = try await node.beginBackup()
        let members: [String: JSONValue] = [
            "id": .string(id), "createdAt": .string(manifest.createdAt), "runs": .number(Double(manifest.runCount)),
            "lacks": .array(manifest.lacks.map(JSONValue.string)),
        ]
        var response = HTTPResponse.json(.object(members), status: 201)
        response.headers.append((name: "Location", value: "/v1/backups/" + id))
        return response
    }

    private func part(_ text: String, ofBackup id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        guard let number = Int(text), number >= 0 else { throw Problem.badRequest("parts are numbered from 0") }
        guard let bytes = try await node.backupPart(number, of: id) else { return HTTPResponse(status: 204) }
        return HTTPResponse(
            status: 200, headers: [("Content-Type", "application/octet-stream"), ("Cache-Control", "no-store")],
            body: bytes)
    }

    private func endBackup(_ id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        try await node.endBackup(id)
        return HTTPResponse(status: 204)
    }

    private func holdStatus(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        return .json(try JSONCoding.encode(try await node.holdStatus()))
    }

    private func changeHold(_ request: HTTPRequest, by change: () async throws -> Void) async throws -> HTTPResponse {
        try request.allowQuery()
        _ = try request.optionalObject(allowing: [])
        try await change()
        return try await holdStatus(request)
    }

    private func resetTime(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        _ = try request.optionalObject(allowing: [])
        try await node.resetTime()
        return HTTPResponse(status: 204)
    }
}

extension AccessTable {
    private static let hold: Schema = ["isHeld": .flag, "busyNodes": .list(.whole), "unreachableNodes": .list(.whole)]

    static let recovery: [AccessRule] = [
        AccessRule("POST", "/v1/backups", .admin).says(
            "beginBackup", "Captures the state of the fleet. The backup is the concatenation of its parts.", body: [:],
            answers: [201: .json(["id": .text, "createdAt": .moment, "runs": .whole, "lacks": .list(.text)])]),
        AccessRule("GET", "/v1/backups/{id}/parts/{number}", .admin).says(
            "readBackupPart", "One part of a backup. Read them in order from 0, until the status is 204.",
            answers: [200: .text(["application/octet-stream"]), 204: .nothing]),
        AccessRule("DELETE", "/v1/backups/{id}", .admin).says(
            "endBackup", "Releases a backup's memory before it expires.", answers: [204: .nothing]),
        AccessRule("GET", "/v1/fleet/hold", .reader).says(
            "readHold", "Whether the fleet is on hold, and which nodes may still be running something.", hold),
        AccessRule("POST", "/v1/fleet/hold", .operator).says(
            "holdFleet", "Stops all steps, jobs, schedules and services until the fleet is resumed.", body: [:], hold),
        AccessRule("POST", "/v1/fleet/resume", .operator).says("resumeFleet", "Ends a hold.", body: [:], hold),
        AccessRule("POST", "/v1/fleet/reset-time", .operator).says(
            "resetTime", "Sets the fleet's time back to the nodes' clocks.", body: [:], answers: [204: .nothing]),
    ]
}
