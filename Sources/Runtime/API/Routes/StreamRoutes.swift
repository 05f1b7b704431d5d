import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// One page of a stream, and the tokens that let a browser read it. `EventConnection` joins the pages.
enum StreamRoutes {
    private static let query: [String: Schema] =
        WorkflowRoutes.page + ["stream?": .text, "after?": .text, "wait?": .duration, "details?": .flag]
    private static let answers: [Int: Route.Answer] = [
        200: .jsonOrEvents([
            "events": .list([
                "position": .text, "recordedAt": .moment, "value": .any, "step?": .text, "attemptId?": .text,
            ]),
            "retraction?": ["position": .text, "step": .text, "attemptId": .text], "next": .orNull(.text),
            "ended": .flag,
        ]), 204: .nothing,
    ]

    static let all: [Route] = [
        Route(
            "GET /v1/workflows/{id}/stream", .reader, "followStream",
            "Returns the events that a run emits, as server-sent events if the client accepts them.", shard: .run,
            query: query, answers: answers
        ) { try await respond(to: $0, token: nil) },
        Route(
            "POST /v1/workflows/{id}/tokens", .writer, "createStreamToken",
            "Creates a token that reads only this run's streams, by default for 15 minutes.", shard: .run,
            resend: .always, body: ["expires?": .duration], returns: ["path": .text, "expiresAt": .moment]
        ) { call in
            var lifetime = StreamToken.standardLifetime
            if let text = try call.body.string("expires") {
                guard let given = DurationText.parse(text, limit: DurationText.ageLimit) else {
                    throw Problem.badRequest("expires=\(text) is not a duration such as 15m")
                }
                lifetime = given
            }
            let token = try await call.node.createStreamToken(for: call[0], lifetime: lifetime)
            return .json(.object(["path": .string(token.path), "expiresAt": .time(token.expiresAt)]))
                .with("Cache-Control", "no-store")
        },
        Route(
            "GET /v1/workflows/{id}/tokens/{token}/stream", .itsOwnToken, "followStreamWithToken",
            "Returns the events that a run emits, to a browser with a stream token.", shard: .run,
            query: query.filter { $0.key != "namespace?" }, answers: answers
        ) { call in
            var response = try await respond(to: call, token: call[1])
            AwakeableToken.mask(in: &response.body)
            return response
        },
    ]

    /// The ID of the event that announces the end.
    private static let endID = "end"

    /// See https://html.spec.whatwg.org/multipage/server-sent-events.html.
    private static func respond(to call: Call, token: String?) async throws -> HTTPResponse {
        let request = call.request
        let hasDetails = try request.flag("details")
        // A client of server-sent events names its last event when it reconnects.
        let seen = request.wantsEvents ? request.header("last-event-id").flatMap { $0.isEmpty ? nil : $0 } : nil
        // 204 tells such a client not to reconnect.
        guard seen != endID else { return .done }
        let after = seen ?? request.text("after")
        let page: WorkflowStreamPage
        var text = EventConnection.pageStart
        do {
            page = try await read(call, after: after, token: token)
        } catch let error as WorkflowError where error.code == .invalidPage && request.wantsEvents {
            // A browser would neither show an error nor reconnect after it.
            guard after.map({ StreamPosition($0) != nil }) ?? true else { throw error }
            page = try await read(call, after: (after ?? "") + StreamPosition.skipMark, token: token)
            text += "event: dropped\ndata: {}\n\n"
        }
        guard request.wantsEvents else { return .json(json(page).bytes) }
        guard !page.hasEnded || !page.events.isEmpty || hasDetails else { return .done }
        text += events(of: page, hasDetails: hasDetails)
        return .text(text, contentType: "text/event-stream").with("Cache-Control", "no-store")
    }

    private static func read(_ call: Call, after: String?, token: String?) async throws -> WorkflowStreamPage {
        let stream = call.request.text("stream") ?? WorkflowStreams.standard
        let (limit, wait) = (try call.limit, try call.wait(default: HTTPAPI.streamWaitDefault))
        guard let token else {
            return try call.found(
                await call.node.streamWorkflow(
                    call[0], namespace: call.namespace, stream: stream, after: after, limit: limit, wait: wait))
        }
        guard !stream.utf8.starts(with: "flotilla.".utf8) else {
            throw Problem.forbidden("a stream token cannot read the streams whose names begin with 'flotilla.'")
        }
        return try await call.node.read(
            ReadStream(id: call[0], stream: stream, after: after, limit: limit, timeout: wait), token: token)
    }

    /// Released readers take every line of data for a value, so only `details` adds other events.
    private static func events(of page: WorkflowStreamPage, hasDetails: Bool) -> String {
        func data(_ json: JSONText) -> String { "data: \(String(decoding: json.bytes, as: UTF8.self))\n\n" }
        var text = ""
        for event in page.events {
            text += "id: \(event.position)\n" + data(hasDetails ? json(event) : WorkflowJSON.document(event.value))
        }
        if let retraction = page.retraction {
            text +=
                "id: \(retraction.position)\n" + (hasDetails ? "event: retraction\n" + data(json(retraction)) : "\n")
        }
        if page.hasEnded, hasDetails { text += "id: \(endID)\nevent: end\ndata: {}\n\n" }
        return text.isEmpty ? ": nothing yet\n\n" : text
    }

    private static func json(_ page: WorkflowStreamPage) -> JSONText {
        var object: [String: JSONText] = [
            "events": .array(page.events.map { json($0) }), "next": page.next.map(JSONText.string) ?? .null,
            "ended": .bool(page.hasEnded),
        ]
        object["retraction"] = page.retraction.map { json($0) }
        return .object(object)
    }

    private static func json(_ event: WorkflowStreamPage.Event) -> JSONText {
        var object: [String: JSONText] = [
            "position": .string(event.position), "recordedAt": WorkflowJSON.time(event.recordedAt),
            "value": WorkflowJSON.document(event.value),
        ]
        object["step"] = event.step.map(JSONText.string)
        object["attemptId"] = event.attemptID.map(JSONText.string)
        return .object(object)
    }

    private static func json(_ retraction: StreamRetraction) -> JSONText {
        .object([
            "position": .string(retraction.position), "step": .string(retraction.step),
            "attemptId": .string(retraction.attemptID),
        ])
    }
}
