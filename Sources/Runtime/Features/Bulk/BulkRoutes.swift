package import FlotillaAPI
package import FlotillaIO
package import FlotillaRuns
import FlotillaValues

/// Bulk operations over HTTP.
package enum BulkRoutes {
    static let all =
        routes(for: .workflows, query: HTTPRequest.filterParameters) { action, query in
            var request = BulkRequest(action, try query.filter())
            request.includesInternal = try query.flag("internal")
            return request
        } + operations

    /// The count and the start of an operation.
    /// - Parameter select: reads the filter from the query.
    package static func routes(
        for subject: BulkRequest.Subject, query: [String: Schema],
        select: @escaping @Sendable (BulkAction, HTTPRequest) throws -> BulkRequest
    ) -> [Route] {
        let request = { @Sendable (call: Call) throws -> BulkRequest in
            let others = subject == .workflows ? [BulkRequest.moveVerb] : []
            if others.contains(call[0]) {
                var request = try select(.resume, call.request)
                request.target = WorkflowTarget()
                return request
            }
            guard let action = BulkAction(rawValue: call[0]), subject.actions.contains(action) else {
                let known = (subject.actions.map(\.rawValue) + others).joined(separator: ", ")
                throw Problem.badRequest("'\(call[0])' is not a bulk action for \(subject); use one of \(known)")
            }
            return try select(action, call.request)
        }
        let name = subject == .jobs ? "Jobs" : "Runs"
        var body: [String: Schema] = [
            "id?": .text, "ids?": .list(.text), "all?": .flag, "reason?": .text, "rate?": .count(BulkRequest.rateMax),
            "asOf?": .moment,
        ]
        if subject == .workflows {
            body = body + ["signal?": .text, "value?": .any, "accept?": .flag] + WorkflowTarget.members
        }
        return [
            Route(
                "GET /v1/bulk/\(subject)/{action}", .reader, "countBulk\(name)",
                "Counts the \(subject) that a bulk operation would act on.", query: query, traits: .selects,
                returns: [
                    "count": .whole, "byStatus": .map(.whole), "queued?": .whole, "timedOut?": .whole, "asOf": .moment,
                    "unavailable?": .list(.text),
                ]
            ) { .json(WorkflowJSON.value(try await $0.bulk.count(request($0))).bytes) },
            Route(
                "POST /v1/bulk/\(subject)/{action}", .operator, "startBulk\(name)",
                "Starts a bulk operation on the \(subject) that match. Returns 200 if its ID already exists.",
                query: query, body: body, traits: .selects, answers: [200: .json(schema), 201: .json(schema)]
            ) { try await start(request($0), $0) },
        ]
    }

    private static func start(_ request: BulkRequest, _ call: Call) async throws -> HTTPResponse {
        var request = request
        let body = call.body
        request.ids = try body.list("ids")
        let hasFilter = call.request.query.contains { $0.name != "internal" }
        guard hasFilter || request.ids != nil || body["all"] == .bool(true) else {
            throw Problem.badRequest(#"nothing is selected: give a filter in the query, or "ids", or "all": true"#)
        }
        let target = try WorkflowTarget(body)
        if request.target != nil {
            request.target = target
        } else if target != WorkflowTarget() {
            throw Problem.badRequest("only a move takes a version or a build in its body; a filter goes in the query")
        }
        request.reason = try body.string("reason") ?? ""
        request.acceptsDifferences = try body.flag("accept")
        request.rate = try body.number("rate").map { Int(clamping: $0) } ?? BulkRequest.rateDefault
        if body["asOf"] != nil { request.asOf = try body.moment("asOf") }
        request.signal = try body.string("signal").map { .init(name: $0, value: body.document("value").bytes) }
        let (operation, isNew) = try await call.bulk.start(request, id: body.string("id"))
        return .json(value(operation), status: isNew ? 201 : 200).located("/v1/bulk-operations", operation.id)
    }

    private static let operations =
        [
            Route(
                "GET /v1/bulk-operations", .reader, "listBulkOperations", "Lists bulk operations, newest first.",
                query: ["limit?": .count(HTTPAPI.listLimitMax), "after?": .text],
                returns: ["operations": .list(schema), "next": .orNull(.text), "unavailable?": .list(.text)]
            ) { call in
                let page = try await call.bulk.operations(after: call.request.text("after"), limit: call.limit)
                let next = page.next.map(JSONValue.string) ?? .null
                return .json(
                    .object(
                        ["operations": .array(page.operations.map(value)), "next": next], unavailable: page.unavailable)
                )
            },
            Route(
                "GET /v1/bulk-operations/{id}", .reader, "describeBulkOperation",
                "Returns a bulk operation and its progress. With wait, it first waits for the operation to end.",
                query: ["wait?": .duration], returns: schema
            ) { .json(value(try await $0.bulk.operation($0[0], wait: $0.wait(default: .zero)))) },
        ]
        + BulkCommands.controls.map { action, summary in
            Route(
                "POST /v1/bulk-operations/{id}/\(action)", .operator, "\(action)BulkOperation", summary, body: [:],
                returns: schema
            ) { .json(value(try await $0.bulk.control($0[0], action))) }
        }

    private static let schema = Schema.named(
        "BulkOperation",
        [
            "id": .text, "action": .choice(BulkAction.allCases.map(\.rawValue) + [BulkRequest.moveVerb]),
            "subject": .text, "selection": .text,
            "status": .choice(WorkflowStatus.allCases.map(\.description)), "startedAt": .moment, "finishedAt?": .moment,
            "total": .whole, "done": .whole, "skipped": .whole, "failed": .whole, "problem?": .text,
            "toVersion?": .whole, "toBuild?": .text, "principal?": .text,
            "failures?": .list(["id": .text, "message": .text]),
        ])

    private static func value(_ operation: BulkOperation) -> JSONValue {
        func time(_ moment: Int64) -> JSONValue { .string(WallTime(nanoseconds: moment).rfc3339) }
        var members: [String: JSONValue] = [
            "id": .string(operation.id), "action": .string(operation.action.rawValue),
            "subject": .string(operation.subject), "selection": .string(operation.selection),
            "status": .string(operation.status.description), "startedAt": time(operation.startedAt),
            "total": .integer(Int64(operation.total)), "done": .integer(Int64(operation.done)),
            "skipped": .integer(Int64(operation.skipped)), "failed": .integer(Int64(operation.failed)),
        ]
        if let target = operation.target {
            members["action"] = .string(BulkRequest.moveVerb)
            members["toVersion"] = target.version.map { .integer(Int64($0)) }
            members["toBuild"] = target.build.map(JSONValue.string)
        }
        members["finishedAt"] = operation.finishedAt.map(time)
        members["problem"] = operation.problem.map(JSONValue.string)
        members["principal"] = operation.principal.map(JSONValue.string)
        if !operation.failures.isEmpty {
            members["failures"] = .array(
                operation.failures.map { ["id": .string($0.id), "message": .string($0.message)] })
        }
        return .object(members)
    }
}

extension Call {
    fileprivate var bulk: any BulkCalls { get async throws { try await node.feature((any BulkCalls).self) } }
}
