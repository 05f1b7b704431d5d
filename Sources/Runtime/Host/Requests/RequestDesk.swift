import FlotillaAPI
import FlotillaIO
import FlotillaNode
import FlotillaValues

/// A request of the HTTP API, as a `request` frame carries it.
struct HostRequest: Sendable {
    var method: String
    /// The path and the query, percent-encoded.
    var target: String
    var body: [UInt8] = []
    var traceparent: String?
    /// Whether the response has values as they were written.
    var isVerbatim = true

    init(_ method: String, _ target: String) { (self.method, self.target) = (method, target) }

    init(_ frame: Frame) throws {
        let parts = frame.name.split(separator: " ", maxSplits: 1)
        guard parts.count == 2, parts[1].hasPrefix("/") else {
            throw FrameOptions.invalid("a request is named like 'GET /v1/status', not '\(frame.name.cut(100))'")
        }
        self.init(String(parts[0]), String(parts[1]))
        (body, traceparent) = (frame.payload, try frame.options("traceparent").text("traceparent"))
        isVerbatim = frame.flags.contains(.verbatim)
    }

    var frame: Frame {
        let options = traceparent.map { JSONValue.object(["traceparent": .string($0)]).canonicalBytes }
        return Frame(
            kind: .request, flags: isVerbatim ? .verbatim : [], name: "\(method) \(target)", options: options ?? [],
            payload: body)
    }

    var headers: [(name: String, value: String)] {
        (traceparent.map { [("traceparent", $0)] } ?? []) + (isVerbatim ? [HTTPRequest.verbatimHeader] : [])
    }

    /// Nil for the library's own requests, and for paths that only a proxy or a newer node serves.
    var route: Route? { try? RouteTable.all.route(method, http.segments) }

    var http: HTTPRequest {
        get throws {
            guard var request = HTTPRequest(method: method, target: target, body: body) else {
                throw FrameOptions.invalid("\(target.cut(100)) is not percent-encoded UTF-8 without NUL")
            }
            request.headers = headers
            return request
        }
    }
}

/// No node has seen a request, so it can be sent again whatever it does.
struct NotSent: Error {
    var reason: String
}

protocol RequestTarget: Sendable {
    func respond(to request: HostRequest) async throws -> HTTPResponse
    /// The time since a moment of the target's choice.
    var elapsed: Duration { get }
    func sleep(for duration: Duration) async throws
    func random() -> UInt64
}

private let origin = ContinuousClock.now

extension RequestTarget {
    var elapsed: Duration { origin.duration(to: .now) }
    func sleep(for duration: Duration) async throws { try await Task.sleep(for: duration) }
    func random() -> UInt64 { .random(in: 0 ... .max) }
}

extension Node: RequestTarget {
    func respond(to request: HostRequest) async throws -> HTTPResponse {
        switch request.target {
        case "/host/payloads": .json(try JSONCoding.encode(try await store(request.body)))
        case "/host/payloads/load": HTTPResponse(status: 200, body: try await load(StoredPayload(json: request.body)))
        default: await ownAPI.respond(to: try request.http)
        }
    }
}

/// Serves a host's requests, and retries those that may be repeated, so that no SDK has to.
struct RequestDesk: Sendable {
    /// How long a request is retried while no node serves it.
    private static let retryTime: Duration = .seconds(30)
    private static let repeatablePaths = ["/host/payloads", "/host/payloads/load", DeployCheckRequest.path]
    static let historyPath = "/host/history/"

    let tasks = NumberedTasks()
    private let pipe: HostPipe

    init(_ pipe: HostPipe) { self.pipe = pipe }

    func serve(_ frame: Frame, by target: any RequestTarget) throws(ProtocolError) {
        let isVerbatim = pipe.isVerbatim.withLock { $0 }
        try tasks.start(frame.call) {
            do {
                var request = try HostRequest(frame)
                request.isVerbatim = isVerbatim
                var isRepeatable = request.method == "GET" || Self.repeatablePaths.contains(request.target)
                if let resend = request.route?.resend {
                    request.body = resend.identifying(request.body) { ClientID.make(target.random(), target.random()) }
                    isRepeatable = resend.allows(request.body)
                }
                let response = try await Self.respond(
                    to: request, by: target, isIdempotent: isRepeatable || frame.flags.contains(.idempotent))
                guard response.body.count <= Frame.sizeMax - Frame.headerSize else {
                    throw WorkflowError(.resultTooLarge, "the response takes \(response.body.count) bytes")
                }
                let isRefused = response.status >= 400
                return Frame(
                    kind: isRefused ? .refusal : .response, call: frame.call, scope: UInt32(clamping: response.status),
                    payload: isRefused ? ErrorJSON.bytes(of: response) : response.body)
            } catch is CancellationError {
                let error = WorkflowError(.stopped, "the request was withdrawn, or the node is stopping")
                return Frame(kind: .refusal, call: frame.call, payload: ErrorJSON.bytes(error))
            } catch {
                return Frame(kind: .refusal, call: frame.call, payload: ErrorJSON.bytes(error))
            }
        } then: { [pipe] in
            pipe.send($0)
        }
    }

    /// Longer than a failed connection takes, and shorter than a node waits for its quorum.
    private static let heldTimes: Range<Duration> = .seconds(3) ..< .seconds(29)

    static func respond(
        to request: HostRequest, by target: any RequestTarget, isIdempotent: Bool
    ) async throws -> HTTPResponse {
        guard !request.target.hasPrefix(historyPath) else {
            return try await wholeHistory(
                of: request.target.dropFirst(historyPath.count), by: target, isVerbatim: request.isVerbatim)
        }
        var deadline: Duration?
        for count in 0... {
            let sentAt = target.elapsed
            let outcome: Result<HTTPResponse, WorkflowError>
            do {
                let response = try await target.respond(to: request)
                let isTransient =
                    response.status >= 500 && ["unavailable", "stopped"].contains(ErrorJSON.code(of: response))
                guard isTransient, isIdempotent else { return response }
                outcome = .success(response)
            } catch let error as NotSent {
                outcome = .failure(WorkflowError(.unavailable, error.reason))
            }
            // A long poll that a node has held until its shutdown is no part of an outage.
            let spent = target.elapsed - sentAt
            let held =
                heldTimes.contains(spent) && request.target.contains("wait=") ? spent - heldTimes.lowerBound : .zero
            deadline = deadline.map { $0 + held } ?? target.elapsed + retryTime
            guard let deadline, target.elapsed < deadline else { return try outcome.get() }
            try await target.sleep(for: Backoff.delay(from: .milliseconds(20), after: count, upTo: .milliseconds(500)))
        }
        preconditionFailure("retries are counted without an end")
    }

    /// All pages of a history with their values, which is what a replay needs.
    private static func wholeHistory(of id: Substring, by target: any RequestTarget, isVerbatim: Bool) async throws
        -> HTTPResponse
    {
        var (events, after) = ([JSONText](), "")
        while true {
            var request = HostRequest("GET", "/v1/workflows/\(id)/history?values=1&limit=1000\(after)")
            request.isVerbatim = isVerbatim
            let response = try await respond(to: request, by: target, isIdempotent: true)
            guard response.status == 200, var page = (try? JSONText(verbatim: response.body))?.members else {
                return response
            }
            events += page["events"]?.elements ?? []
            guard let next = (try? page["next"]?.value)?.text else {
                page["events"] = .array(events)
                return .json(JSONText.object(page).bytes)
            }
            after = "&after=" + PercentEncoding.encode(next)
        }
    }
}
