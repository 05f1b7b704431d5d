import FlotillaIO

@testable import FlotillaValues

/// Seeded requests for workflows, jobs and schedules. They use few IDs, so that many of them repeat or conflict, and some
/// are invalid. Every run finishes at once or waits for a day, so the answers do not depend on timing.
struct RandomRequests {
    struct Request {
        var method: String
        /// It can contain the alias of a generated ID, as can the body.
        var path: String
        var body = ""
    }

    private var generator: SeededGenerator
    /// The origin of a node, which stands in for the receiver of jobs.
    private let receiver: String
    /// The aliases of generated IDs.
    var generated: (runs: [String], jobs: [String]) = ([], [])

    init(seed: UInt64, receiver: String) { (generator, self.receiver) = (SeededGenerator(seed: seed), receiver) }

    private mutating func number(_ count: Int) -> Int { Int.random(in: 0..<count, using: &generator) }
    private mutating func pick(_ texts: [String]) -> String { texts[number(texts.count)] }
    private mutating func rarely(_ texts: String...) -> [String] { number(8) == 0 ? [pick(texts)] : [] }
    private mutating func some(_ texts: String...) -> [String] { texts.filter { _ in number(4) == 0 } }

    private mutating func runID() -> String { pick((0..<10).map { "run-\($0)" } + ["a/b", "x@y"]) }
    private mutating func jobID() -> String { pick((0..<10).map { "job-\($0)" } + ["retry", "é 1"]) }

    private func object(_ members: [String]) -> String { "{" + members.joined(separator: ", ") + "}" }

    mutating func next() -> Request {
        switch number(20) {
        case 0..<4: return Request(method: "POST", path: "/v1/workflows", body: run())
        case 4..<6:
            let id = number(4) == 0 ? generated.runs.last ?? "none" : PercentEncoding.encode(runID())
            let verb = pick(["GET ", "GET /result", "DELETE ", "POST /terminate", "POST /pause", "POST /queries/q"])
            return request(verb, under: "/v1/workflows/\(id)")
        case 6..<8:
            let filters =
                some("type=doubling", "status=completed", "idPrefix=run-", "attribute=team%3Dred")
                + rarely("status=odd", "colour=red", "startedFrom=soon", "namespace=other", "attribute=team%3Dblue")
            guard number(3) > 0 else { return get("/v1/workflow-count", filters) }
            return get("/v1/workflows", filters + some("order=newest") + limit())
        case 8..<11: return Request(method: "POST", path: "/v1/jobs", body: job(mayWait: true))
        case 11..<13: return Request(method: "POST", path: "/v1/jobs", body: batch())
        case 13..<15:
            let id = number(4) == 0 ? generated.jobs.last ?? "none" : PercentEncoding.encode(jobID())
            return request(
                pick(["GET ", "GET ", "POST /cancel", "POST /retry", "POST /pause"]), under: "/v1/jobs/\(id)")
        case 15..<17:
            let filters = some("status=dead", "tenant=acme", "recurring=1") + rarely("status=odd", "after=x", "x=1")
            return get("/v1/jobs", filters + limit())
        case 17:
            let query = some("tenant=acme") + rarely("tenant=", "status=open", "limit=1")
            return Request(method: "POST", path: "/v1/jobs/retry?" + query.joined(separator: "&"))
        default:
            let name = pick(["nightly", "weekly", "a@b", "hourly"])
            let members = [#""name": "\#(name)", "workflow": "doubling", "everySeconds": 86400"#] + rarely(#""x": 1"#)
            switch number(4) {
            case 0: return get("/v1/schedules", [])
            case 1: return request(pick(["GET ", "POST /pause"]), under: "/v1/schedules/\(name)")
            default: return Request(method: "POST", path: "/v1/schedules", body: object(members))
            }
        }
    }

    private func request(_ verb: String, under path: String) -> Request {
        let method = String(verb.prefix { $0 != " " })
        return Request(method: method, path: path + verb.dropFirst(method.count + 1))
    }

    private func get(_ path: String, _ query: [String]) -> Request {
        Request(method: "GET", path: path + "?" + query.joined(separator: "&"))
    }

    private mutating func limit() -> [String] { ["limit=" + pick(["4", "7", "7", "12", "1000", "1000", "0"])] }

    private mutating func run() -> String {
        var members = [#""type": "\#(pick(["doubling", "doubling", "waiting"]))", "input": \#(number(5) / 4)"#]
        members += number(4) == 0 ? some(#""id": null"#) : [#""id": "\#(runID())""#]
        members += some(#""attributes": {"team": "red"}"#)
        return object(members + rarely(#""id": 5"#, #""colour": 1"#, #""namespace": "other""#, #""after": ["a", "b"]"#))
    }

    private mutating func job(mayWait: Bool, id: String? = nil) -> String {
        var members = [#""url": "\#(receiver)/\#(pick(["health/live", "nowhere"]))", "method": "GET", "attempts": 1"#]
        if id != nil || number(3) > 0 {
            members.append(#""id": "\#(id ?? jobID())""#)
            members += [pick(["", "", #""delay": "24h""#, #""every": "24h""#])].filter { !$0.isEmpty }
        } else if mayWait, number(2) == 0 {
            // Only a job without an ID can always join the shard of its dependency.
            members.append(#""delay": "24h", "after": ["\#(jobID())"]"#)
        } else if number(2) == 0 {
            members[0] = #""url": "\#(receiver)/nowhere", "delay": "24h", "body": {"z": 19.90, "a": 1.0}"#
        }
        return object(members + some(#""tenant": "acme""#) + rarely(#""priority": 9"#, #""x": 1"#, #""id": """#))
    }

    private mutating func batch() -> String {
        guard number(5) > 0 else {
            return pick([#"{"jobs": []}"#, #"{"jobs": 1}"#, #"{"jobs": [{}], "id": "x"}"#, "["])
        }
        // A node creates the jobs of a batch concurrently, so their IDs differ.
        var ids: Set<String> = []
        var jobs: [String] = []
        for _ in 0...number(4) {
            let id = jobID()
            jobs.append(job(mayWait: false, id: ids.insert(id).inserted ? id : "extra-\(number(1_000_000))"))
        }
        jobs += some(#"{"url": "\#(receiver)/nowhere", "delay": "24h", "after": ["\#(jobID())"]}"#) + rarely("7", "{}")
        return object([#""jobs": [\#(jobs.joined(separator: ", "))]"#] + some(#""id": null"#))
    }
}
