import FlotillaIO
import FlotillaRaft
import FlotillaRuns
import FlotillaValues

/// Which code is still needed, and how to retire it.
enum VersionRoutes {
    static let all: [Route] = [
        Route(
            "GET /v1/workflow-versions", .reader, "listVersions",
            "Lists workflow versions, builds and patches, who has them, and what still needs them.",
            shard: .all(isPaged: false),
            returns: [
                "versions": .list(version), "builds": .list(build), "patches": .list(patch),
                "unavailable": .list(.text),
            ]
        ) { call in
            let known = try await call.node.workflowVersions()
            return .json(
                .object([
                    "versions": .array(known.versions.map(value)), "builds": .array(known.builds.map(value)),
                    "patches": .array(known.patches.map(value)), "unavailable": texts(known.unavailable),
                ]))
        },
        Route(
            "DELETE /v1/workflow-versions/{name}", .operator, "unregisterWorkflow",
            "Removes a workflow that workers have registered, or one version of it.",
            query: ["version?": .count(Int(UInt32.max)), "force?": .bit, "toQueue?": .text], traits: .selects
        ) { call in
            try await call.node.unregisterWorkflow(
                call[0], version: call.request.number("version", in: 1...UInt32.max), force: call.request.flag("force"),
                toQueue: call.request.query("toQueue"))
            return .done
        },
        Route(
            "POST /v1/workflows/{id}/move", .operator, "moveRun",
            "Moves an open or failed run to another version or build.", shard: .run,
            body: WorkflowTarget.members + ["namespace?": .text], traits: .needsBody, returns: .run
        ) { call in
            let info = try await call.node.moveWorkflow(
                call[0], namespace: call.namespace, to: WorkflowTarget(call.body))
            return .json(WorkflowJSON.value(info).bytes)
        },
    ]

    private static let version: Schema = [
        "type": .text, "version": .whole, "nodes": .list(.whole), "running": .whole, "parked": .whole, "paused": .whole,
        "queued?": .whole, "schedules?": .whole, "pendingStarts?": .whole, "queue?": .text, "workers?": .list(.text),
        "current": .flag, "needed": .flag,
    ]
    private static let build: Schema = [
        "type": .text, "build": .text, "runs": .whole, "workers": .list(.text), "current": .flag, "needed": .flag,
    ]
    private static let patch: Schema = [
        "type": .text, "patch": .text, "taken": .whole, "notTaken": .whole, "unanswered": .whole, "needed": .flag,
    ]

    private static func number(_ count: Int) -> JSONValue { .integer(Int64(count)) }
    private static func texts(_ names: [String]) -> JSONValue { .array(names.map(JSONValue.string)) }

    private static func value(_ version: WorkflowVersion) -> JSONValue {
        var members: [String: JSONValue] = [
            "type": .string(version.type), "version": .integer(Int64(version.version)),
            "nodes": .array(version.nodes.map { JSONValue.whole($0.rawValue) }),
            "running": number(version.running), "parked": number(version.parked), "paused": number(version.paused),
            "current": .bool(version.isCurrent == true), "needed": .bool(!version.isUnused),
        ]
        members["queued"] = version.queued.map(number)
        members["schedules"] = version.schedules.map(number)
        members["pendingStarts"] = version.pendingStarts.map(number)
        members["queue"] = version.queue.map(JSONValue.string)
        members["workers"] = version.workers.map(texts)
        return .object(members)
    }

    private static func value(_ build: WorkflowBuild) -> JSONValue {
        [
            "type": .string(build.type), "build": .string(build.build), "runs": number(build.runs),
            "workers": texts(build.workers), "current": .bool(build.isCurrent), "needed": .bool(!build.isUnused),
        ]
    }

    private static func value(_ patch: WorkflowPatch) -> JSONValue {
        [
            "type": .string(patch.type), "patch": .string(patch.patch), "taken": number(patch.taken),
            "notTaken": number(patch.notTaken), "unanswered": number(patch.unanswered),
            "needed": .bool(patch.needsOldBranch),
        ]
    }
}
