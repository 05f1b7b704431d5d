import FlotillaIO
import Testing

@testable import FlotillaNode
@testable import FlotillaProxy
@testable import FlotillaValues
@testable import FlotillaWorkflows

@Suite("A proxy compared with one deployment", .timeLimit(.minutes(3)))
struct ProxyDifferentialTests {
    private static let workflows: [any RegisterableWorkflow] = [
        Workflow("doubling", version: 1) { (number: Int, _) async throws in number * 2 },
        Workflow("waiting", version: 1) { (number: Int, context: WorkflowContext) async throws in
            try await context.sleep(for: .seconds(86_400))
            return number
        },
    ]
    private static let requestsEach = 120

    @Test("random requests get the same answers, also after a shard is added")
    func sameAnswers() async throws {
        let seed = Terminal.environment("FLOTILLA_SEED").flatMap { UInt64($0) } ?? 1
        let sender = try CurlSender.start(to: .all)
        do {
            try await withDeployments(["one", "a", "b", "c"], workflows: Self.workflows) { all async throws in
                let before = ProxyConfiguration(listen: "127.0.0.1:0", shards: Array(all[1...2]), table: .all)
                var after = ProxyConfiguration(listen: "127.0.0.1:0", shards: Array(all[1...]), table: .all)
                after.former = [("a", 1), ("b", 1)]
                try await withProxy(before) { [after] first async throws in
                    try await withProxy(after) { second async throws in
                        try await compare(all[0].nodes[0], with: [first, second], seed: seed, sender)
                    }
                }
            }
        } catch {
            await sender.shutdown()
            throw error
        }
        await sender.shutdown()
    }

    private func compare(_ node: String, with proxies: [RunningProxy], seed: UInt64, _ sender: CurlSender) async throws
    {
        var requests = RandomRequests(seed: seed, receiver: node)
        var (one, many) = (Observer(origin: node, sender: sender), Observer(origin: "", sender: sender))
        var statuses: Set<Int> = []
        for proxy in proxies {
            many.origin = "http://\(proxy.address)"
            for _ in 0..<Self.requestsEach {
                let request = requests.next()
                let (expected, actual) = (try await one.observe(request), try await many.observe(request))
                try #require(actual == expected, "FLOTILLA_SEED=\(seed): \(request)")
                statuses.insert(expected.status)
                requests.generated = one.generated
            }
        }
        #expect(statuses.isSuperset(of: [200, 201, 400, 404, 409]), "FLOTILLA_SEED=\(seed)")
    }
}

/// Sends requests to a node or a proxy, and reduces the answers to what must be the same for both.
private struct Observer {
    struct Observation: Equatable {
        var status: Int
        var body: String
        /// The sizes of a list's pages.
        var pages: [Int] = []
    }

    /// What depends on timing, or names a run, a node or a shard.
    private static let varying: Set = [
        "next", "nextAttemptAt", "milliseconds", "run", "owner", "epoch", "shard", "waits", "steps", "timers",
    ]

    var origin: String
    let sender: CurlSender
    var generated: (runs: [String], jobs: [String]) = ([], [])
    private var aliases: [(alias: String, id: String)] = []

    init(origin: String, sender: CurlSender) { (self.origin, self.sender) = (origin, sender) }

    mutating func observe(_ request: RandomRequests.Request) async throws -> Observation {
        let path = aliases.reduce(request.path) { $0.replacing($1.alias, with: $1.id) }
        let (status, first) = try await send(request.method, path, request.body)
        var (value, pages) = (first, [Int]())
        if request.method == "GET", let list = ["workflows", "jobs"].first(where: { first[$0] != nil }) {
            var (elements, page) = ([JSONValue](), first)
            while true {
                elements += page[list]?.elements ?? []
                pages += [page[list]?.elements.count ?? 0].filter { $0 > 0 }
                guard let next = page["next"]?.text else { break }
                page = try await send("GET", path + "&after=" + PercentEncoding.encode(next)).value
            }
            // The jobs of a batch start in any order, so each side's order is checked against its own times.
            let times = elements.compactMap { ($0["startedAt"] ?? $0["createdAt"])?.text }
            #expect(times == times.sorted(by: path.contains("order=newest") ? (>) : (<)), "\(origin)\(path)")
            value = .array(elements.map(text).sorted().map(JSONValue.string))
        } else if request.method == "POST", status < 300 {
            try await settle(request, first)
            // A run may or may not have finished when its start is acknowledged.
            if path == "/v1/workflows", status == 201 { value = [first["id"] ?? .null, first["type"] ?? .null] }
            if path.hasSuffix("/retry") { value = first["id"] ?? first }
        }
        // The proxy checks these parameters itself, so of two mistakes it may name the other one.
        if status == 400, path.contains("limit=0") || path.contains("after=x") { value = first["type"] ?? .null }
        return Observation(status: status, body: text(value), pages: pages)
    }

    /// Names generated IDs, and waits for the runs that finish by themselves.
    private mutating func settle(_ request: RandomRequests.Request, _ answer: JSONValue) async throws {
        let isRun = request.path == "/v1/workflows"
        guard isRun || request.path.hasPrefix("/v1/jobs") else { return }
        for id in (answer["jobs"]?.elements ?? [answer]).compactMap({ $0["id"]?.text }) {
            guard isRun || request.path == "/v1/jobs", !request.body.contains("\"\(id)\"") else { continue }
            let alias = "generated-\(aliases.count)-"
            aliases.append((alias, id))
            if isRun { generated.runs.append(alias) } else { generated.jobs.append(alias) }
        }
        var due = isRun && answer["type"] == "doubling" ? [answer["id"]?.text ?? ""] : []
        if !isRun {
            let soon = WallTime(nanoseconds: WallTime.now.nanoseconds + 3_600_000_000_000).rfc3339
            let open = try await send("GET", "/v1/jobs?status=open&limit=1000").value["jobs"]?.elements ?? []
            due = open.filter { $0["due"]?.text ?? "" < soon }.map { "$job/" + ($0["id"]?.text ?? "") }
        }
        for id in due {
            let result = try await send("GET", "/v1/workflows/\(PercentEncoding.encode(id))/result?wait=60s")
            try #require(result.status == 200, "\(id): \(result)")
        }
    }

    private func send(_ method: String, _ path: String, _ body: String = "") async throws
        -> (status: Int, value: JSONValue)
    {
        var request = OutgoingRequest(origin + path)
        (request.method, request.body) = (method, Array(body.utf8))
        (request.timeout, request.answerBytesMax) = (.seconds(120), 1 << 24)
        let answer = try await sender.send(request)
        return (answer.status, answer.body.isEmpty ? .null : try JSONValue(parsing: answer.body))
    }

    private func text(_ value: JSONValue) -> String { String(decoding: reduced(value).canonicalBytes, as: UTF8.self) }

    private func reduced(_ value: JSONValue) -> JSONValue {
        switch value {
        case .array(let elements): return .array(elements.map(reduced))
        case .object(var members):
            // A run that waits is parked at a time of the node's choosing.
            if case .integer(let running)? = members["running"], case .integer(let parked)? = members["parked"] {
                (members["running"], members["parked"]) = (.integer(running + parked), nil)
            }
            // A conflict names the run.
            if let detail = members["detail"]?.text {
                members["detail"] = .string(detail.replacing(#/run [0-9a-f-]{36}/#, with: "run"))
            }
            return .object(members.filter { !Self.varying.contains($0.key) }.mapValues(reduced))
        case .string("parked"): return "running"
        case .string(let text) where WallTime(rfc3339: text) != nil: return "a time"
        case .string(let text):
            return .string(
                aliases.reduce(text) { text.utf8.count < $1.id.utf8.count ? $0 : $0.replacing($1.id, with: $1.alias) })
        default: return value
        }
    }
}
