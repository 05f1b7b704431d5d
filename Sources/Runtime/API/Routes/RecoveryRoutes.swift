import FlotillaFleet
import FlotillaIO
import FlotillaValues

/// Backups, the hold and the fleet's time.
enum RecoveryRoutes {
    private static let hold: Schema = [
        "isHeld": .flag, "busyNodes": .list(.whole), "unreachableNodes": .list(.whole),
        "interruptedRuns?": .list(.text), "omitsRuns?": .flag,
    ]

    static let all: [Route] = [
        Route(
            "POST /v1/backups", .admin, "beginBackup",
            "Captures the state of the fleet. The backup is the concatenation of its parts.", body: [:],
            answers: [201: .json(["id": .text, "createdAt": .moment, "runs": .whole, "lacks": .list(.text)])]
        ) { call in
            let (id, manifest) = try await call.node.beginBackup()
            let members: [String: JSONValue] = [
                "id": .string(id), "createdAt": .string(manifest.createdAt), "runs": .number(Double(manifest.runCount)),
                "lacks": .array(manifest.lacks.map(JSONValue.string)),
            ]
            return .json(.object(members), status: 201).located("/v1/backups", id)
        },
        Route(
            "GET /v1/backups/{id}/parts/{number}", .admin, "readBackupPart",
            "One part of a backup. Read them in order from 0, until the status is 204.",
            answers: [200: .text(["application/octet-stream"]), 204: .nothing]
        ) { call in
            guard let number = Int(call[1]), number >= 0 else { throw Problem.badRequest("parts are numbered from 0") }
            guard let bytes = try await call.node.backupPart(number, of: call[0]) else { return .done }
            return HTTPResponse(
                status: 200, headers: [("Content-Type", "application/octet-stream"), ("Cache-Control", "no-store")],
                body: bytes)
        },
        Route("DELETE /v1/backups/{id}", .admin, "endBackup", "Releases a backup's memory before it expires.") { call in
            try await call.node.endBackup(call[0])
            return .done
        },
        Route(
            "GET /v1/fleet/hold", .reader, "readHold",
            "Whether the fleet is on hold, and which nodes may still be running something.", returns: hold,
            handler: holdStatus),
        Route(
            "POST /v1/fleet/hold", .operator, "holdFleet",
            "Stops all steps, jobs, schedules and services until the fleet is resumed.", body: [:], returns: hold
        ) { call in
            try await call.node.holdFleet()
            return try await holdStatus(call)
        },
        Route("POST /v1/fleet/resume", .operator, "resumeFleet", "Ends a hold.", body: [:], returns: hold) { call in
            try await call.node.resumeFleet()
            return try await holdStatus(call)
        },
        Route(
            "POST /v1/fleet/reset-time", .operator, "resetTime", "Sets the fleet's time back to the nodes' clocks.",
            body: [:]
        ) { call in
            try await call.node.resetTime()
            return .done
        },
    ]

    private static func holdStatus(_ call: Call) async throws -> HTTPResponse {
        .json(try JSONCoding.encode(await call.node.holdStatus()))
    }
}
