import FlotillaIO
import Foundation

@testable import FlotillaNode
@testable import FlotillaProxy
@testable import FlotillaValues

/// Deployments as a proxy sees them: each keeps what is created in it. A node is called by its shard's name and a
/// number, such as http://a1.
final class FakeShards: HTTPSender {
    enum Fault {
        /// Nobody listens.
        case absent
        /// Does what it is asked, and breaks off before it answers.
        case mute
        /// Takes the request, and nothing more is heard of it.
        case silent
        /// Says that it cannot answer now.
        case busy
        /// Probes time out, and other requests wait until they are cancelled.
        case hung
        /// Does not accept the client's token.
        case locked
    }

    struct Seen: Hashable {
        var node: String
        var line: String
    }

    private struct State {
        /// By shard: names in the order in which they were created.
        var things: [String: [String]] = [:]
        /// By node, or by shard.
        var faults: [String: Fault] = [:]
        var seen: [Seen] = []
        var headers: [[String: String]] = []
        var timeouts: [Duration] = []
        var bodies: [String] = []
        var created = 0
        var moments: [String: Int] = [:]
    }
    private let state = Lock(State())

    func things(_ shard: String) -> [String] { state.withLock { $0.things[shard] ?? [] } }
    func set(_ fault: Fault?, _ name: String) { state.withLock { $0.faults[name] = fault } }
    func put(_ name: String, in shard: String) { state.withLock { Self.create(name, in: shard, &$0) } }
    var headers: [[String: String]] { state.withLock { $0.headers } }
    var bodies: [String] { state.withLock { $0.bodies } }
    /// Opens when a request has begun to hang.
    let hanging = Latch()
    /// How long answers were waited for.
    var timeouts: [Duration] { state.withLock { $0.timeouts } }

    /// What was asked since the last time, without probes.
    func takeSeen() -> [Seen] {
        state.withLock { state in
            defer { state.seen = [] }
            return state.seen
        }
    }

    func send(_ request: OutgoingRequest) async throws(OutgoingError) -> OutgoingAnswer {
        guard let url = URLComponents(string: request.url), let node = url.host else {
            throw OutgoingError(.invalidRequest, request.url, mayHaveArrived: false)
        }
        let shard = String(node.prefix(1))
        let path = url.percentEncodedPath.split(separator: "/").map { $0.removingPercentEncoding ?? "" }
        let query = Dictionary((url.queryItems ?? []).map { ($0.name, $0.value ?? "") }) { $1 }
        let (fault, answer) = state.withLock { state -> (Fault?, OutgoingAnswer?) in
            let fault = state.faults[node] ?? state.faults[shard]
            if path.first != "health" {
                state.seen.append(Seen(node: node, line: "\(request.method) /\(path.joined(separator: "/"))"))
                state.bodies.append(String(decoding: request.body, as: UTF8.self))
                state.timeouts.append(request.timeout)
                state.headers.append(Dictionary(request.headers.map { ($0.name.lowercased(), $0.value) }) { $1 })
            }
            guard fault == nil || fault == .mute else { return (fault, nil) }
            return (fault, Self.answer(request, shard, path, query, &state))
        }
        switch fault {
        case .absent?: throw OutgoingError(.connectFailed, "\(node): nobody listens", mayHaveArrived: false)
        case .mute?: throw OutgoingError(.failed, "\(node): the connection broke", mayHaveArrived: true)
        case .silent?: throw OutgoingError(.timedOut, "\(node): no answer", mayHaveArrived: true)
        case .busy?: return Self.problem(503, "busy")
        case .locked?: return Self.problem(401, "the token is unknown")
        case .hung?:
            guard path.first != "health" else { throw OutgoingError(.timedOut, "no answer", mayHaveArrived: true) }
            hanging.open()
            try? await Promise<Void>().wait()
            throw OutgoingError(.failed, "\(node): the request was cancelled", mayHaveArrived: true)
        case nil: return answer ?? Self.problem(500, "no answer")
        }
    }

    private static func create(_ name: String, in shard: String, _ state: inout State) {
        state.things[shard, default: []].append(name)
        state.created += 1
        state.moments["\(shard) \(name)"] = state.created
    }

    private static func answer(
        _ request: OutgoingRequest, _ shard: String, _ path: [String], _ query: [String: String], _ state: inout State
    ) -> OutgoingAnswer {
        let things = state.things[shard] ?? []
        let body = (try? JSONValue(parsing: request.body)) ?? .null
        if path == ["health", "ready"] { return json(["status": "ready"]) }
        if path == ["v1", "workflow-count"] {
            return json([
                "count": .integer(Int64(things.count)), "byStatus": ["running": .integer(Int64(things.count))],
            ])
        }
        if request.method == "DELETE", path.count == 2 { return json(["pruned": .integer(Int64(things.count))]) }
        guard path.count > 2 else {
            if request.method == "GET" { return page(shard, things, query, state) }
            if let batch = body["jobs"]?.elements {
                return json(["jobs": .array(batch.map { made($0, in: shard, &state).value })])
            }
            let (status, value) = made(body, in: shard, &state)
            return json(value, status: status)
        }
        guard things.contains(path[2]) else { return problem(404, "there is no \(path[2])") }
        return json(["id": .string(path[2]), "shard": .string(shard)])
    }

    private static func made(
        _ body: JSONValue, in shard: String, _ state: inout State
    ) -> (status: Int, value: JSONValue) {
        guard let name = body["id"]?.text ?? body["name"]?.text, body["wrong"] == nil else {
            return (400, ["status": 400, "detail": "that is wrong"])
        }
        let isNew = state.things[shard]?.contains(name) != true
        if isNew { create(name, in: shard, &state) }
        let status = isNew ? 201 : 200
        return (status, ["id": .string(name), "status": .integer(Int64(status)), "in": .string(shard)])
    }

    private static func page(
        _ shard: String, _ things: [String], _ query: [String: String], _ state: State
    ) -> OutgoingAnswer {
        let things = query["order"] == "newest" ? things.reversed() : things
        let start = Int(query["after"] ?? "") ?? 0
        let end = min(things.count, start + (Int(query["limit"] ?? "") ?? 100))
        let runs = things[start..<end].map { name -> JSONValue in
            let moment = String(format: "2026-01-01T00:00:00.%06dZ", state.moments["\(shard) \(name)"] ?? 0)
            return ["id": .string(name), "startedAt": .string(moment)]
        }
        return json(["workflows": .array(runs), "next": end < things.count ? .string("\(end)") : .null])
    }

    private static func json(_ value: JSONValue, status: Int = 200) -> OutgoingAnswer {
        OutgoingAnswer(status: status, headers: [("Content-Type", "application/json")], body: value.canonicalBytes)
    }

    private static func problem(_ status: Int, _ detail: String) -> OutgoingAnswer {
        json(["title": "A problem", "status": .integer(Int64(status)), "detail": .string(detail)], status: status)
    }
}

/// Time that only a test moves, for what asks a loop for nothing else.
final class HandClock: Loop {
    private let time = Lock(MonotonicTime(nanoseconds: 1))

    var now: MonotonicTime { time.withLock { $0 } }
    var wallNow: WallTime { WallTime(nanoseconds: 1_700_000_000_000_000_000 + Int64(now.nanoseconds)) }
    func advance(by duration: Duration) { time.withLock { $0 = $0.advanced(by: duration) } }

    func enqueue(_ job: consuming ExecutorJob) { preconditionFailure("a clock runs nothing") }
    func execute(_ work: @escaping @Sendable () -> Void) { preconditionFailure("a clock runs nothing") }
    func schedule(at deadline: MonotonicTime, _ work: @escaping @Sendable () -> Void) -> TimerToken {
        preconditionFailure("a clock runs nothing")
    }
    func cancel(_ timer: TimerToken) {}
    func preconditionOnLoop() {}
}

/// A proxy over such shards, each with two nodes, and a clock that the test sets forward.
struct ProxyDesk {
    let shards = FakeShards()
    let clock = HandClock()
    let proxy: ShardProxy

    init(_ names: String..., change: (inout ProxyConfiguration) -> Void = { _ in }) throws {
        var configuration = ProxyConfiguration(
            listen: "127.0.0.1:0",
            shards: try names.map { try Shard("\($0)=http://\($0.prefix(1))1,http://\($0.prefix(1))2") }, table: .all)
        change(&configuration)
        proxy = try ShardProxy(configuration, loop: clock, sender: shards)
    }

    func ask(
        _ method: String, _ path: String, _ body: JSONValue? = nil, headers: [(name: String, value: String)] = [],
        text: String? = nil
    ) async -> (status: Int, value: JSONValue) {
        let url = URLComponents(string: path)
        let segments = (url?.percentEncodedPath ?? "").split(separator: "/").map { $0.removingPercentEncoding ?? "" }
        let answer = await proxy.respond(
            to: HTTPRequest(
                method: method, path: url?.path ?? "", segments: segments,
                query: (url?.queryItems ?? []).map { ($0.name, $0.value ?? "") }, headers: headers,
                body: text.map { Array($0.utf8) } ?? body?.canonicalBytes ?? []))
        return (answer.status, (try? JSONValue(parsing: answer.body)) ?? .null)
    }

    /// A name that belongs to a shard.
    func name(in shard: String, _ number: Int = 0) -> String {
        var (candidate, left) = (0, number)
        while true {
            if proxy.map.home(of: "thing-\(candidate)") == shard {
                if left == 0 { return "thing-\(candidate)" }
                left -= 1
            }
            candidate += 1
        }
    }
}
