import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaAPI
@testable import FlotillaCommands
@testable import FlotillaNode
@testable import FlotillaProxy
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows

@Suite("Parts of a proxy")
struct ProxyPartsTests {
    @Test("a node is down after three bad probes in a row, and up after two good ones")
    func health() {
        var node = NodeHealth()
        var changes: [Bool] = []
        for isGood in [false, false, true, false, false, false, false, true, false, true, true, true] {
            if node.note(isGood: isGood) { changes.append(node.isUp) }
        }
        #expect(changes == [false, true])
    }

    @Test("a path says whom a request concerns, and jobs and schedules go by their own names")
    func routes() {
        let token = AwakeableToken(
            group: GroupID(2), run: RunAddress(workflowID: "order-17", runID: RunID(high: 1, low: 2)),
            awakeable: StepKey("paid", 0), secret: [1, 2])
        let cases: [(String, [String], ProxyRoute)] = [
            ("GET", ["v1", "workflows", "order-17", "result"], .one(name: "order-17")),
            ("POST", ["v1", "workflows", "order-17", "signals", "paid"], .one(name: "order-17")),
            ("GET", ["v1", "workflows", "$schedule/nightly"], .one(name: "nightly")),
            ("GET", ["v1", "workflows", "$job/17"], .one(name: "17")),
            ("GET", ["v1", "workflows", "$schedule/$job/17~3"], .one(name: "17")),
            ("GET", ["v1", "jobs", "17"], .one(name: "17")), ("GET", ["jobs", "17", "status"], .one(name: "17")),
            ("GET", ["v1", "jobs", "retry"], .one(name: "retry")),
            ("POST", ["v1", "jobs", "retry"], .all(isPaged: true)),
            ("PUT", ["v1", "schedules", "nightly"], .one(name: "nightly")),
            ("GET", ["v1", "objects", "page", "7"], .one(name: "object.page/7")),
            ("POST", ["v1", "objects", "page", "7", "add"], .object(name: "object.page/7")),
            ("POST", ["v1", "awakeables", token.text], .one(name: "order-17")),
            ("DELETE", ["v1", "workflows"], .all(isPaged: false)), ("GET", ["v1", "workflows"], .all(isPaged: true)),
            ("GET", ["jobs"], .all(isPaged: false)), ("GET", ["v1", "policy"], .unknown), ("GET", [], .unknown),
        ]
        for (method, path, route) in cases {
            #expect(ProxyRoute(path, try? RouteTable.all.route(method, path)) == route, "\(method) \(path)")
        }
    }

    private func configuration(_ words: String) throws -> ProxyConfiguration {
        let options = try ProxyCommands.description.parse(words.split(separator: " ").map(String.init))
        return try ProxyCommands.configuration(try #require(options))
    }

    @Test("the command's options become a configuration")
    func options() throws {
        let words = "--listen 127.0.0.1:0 --shard a=https://a1,https://a2 --shard b:2=https://b1"
        let plain = try configuration(words)
        #expect(plain.shards.map(\.name) == ["a", "b"] && plain.shards.map(\.weight) == [1, 2])
        #expect(plain.rule == .ring && plain.former == nil && !plain.movesNamed && plain.probeInterval == .seconds(5))
        let all = try configuration(words + " --by hint --previous a --failover-named --probe-every 1s")
        #expect(all.rule == .hint && all.former?.map(\.name) == ["a"] && all.movesNamed)
        #expect(all.probeInterval == .seconds(1))
        #expect(try configuration("--listen :80 --shard a=http://a --insecure").listen == "0.0.0.0:80")
    }

    @Test(
        "what is missing or does not go together is named",
        arguments: [
            ("--shard a=https://a1", "--listen is missing"), ("--listen a:1", "--shard is missing"),
            ("--listen :1 --shard a=https://a1", "pass --insecure"),
            ("--listen localhost:1 --shard a", "has no addresses"),
            ("--listen localhost:1 --shard a=http://a --shard a=http://b", "a is listed twice"),
            ("--listen localhost:1 --shard a=http://a --previous b", "the previous shard b has no addresses"),
            ("--listen localhost:1 --shard a=http://a --by luck", "expected one of ring, modulo, hint"),
            ("--listen localhost:1 --shard a=http://a --probe-every 1", "such as 500ms or 5s"),
            ("--listen localhost:1 --shard a=http://a --log-level loud", "expected trace, debug"),
            ("--listen localhost:1 --shard a=http://a --certs /nowhere", "neither ca.crt nor proxy.crt"),
        ])
    func usage(words: String, message: String) throws {
        let error = #expect(throws: UsageError.self) { try configuration(words) }
        #expect(error?.message.contains(message) == true, "\(error?.message ?? "")")
    }
}
