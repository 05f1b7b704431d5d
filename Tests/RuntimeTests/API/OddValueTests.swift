import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Values that nobody means, in every place of every route: each is answered, and the node lives.
@Suite("What comes from outside reaches no trap", .timeLimit(.minutes(5))) struct OddValueTests {
    private static let values = [
        "null", "true", "0", "-1", "1", "1.5", "9223372036854775807", "-9223372036854775808", "18446744073709551615",
        "1e308", "-0.0", "123456789012345678901234567890", #""""#, #"" ""#, #""\u0000""#, #""\ud83d\ude00""#, #"".."#,
        #""9999-12-31T23:59:59Z""#, #""9223372036854775807s""#, "[]", "[null]", "{}", #"{"":null}"#,
        #"{"a":9223372036854775807}"#, "[9223372036854775807,9223372036854775807]",
    ]
    private static let texts = [
        "", "0", "-1", "9223372036854775807", "18446744073709551616", "1e9", "null", "..", "\u{0}", "😀", "a/b", "1s",
        "9223372036854775807s", "1969-12-31", "2262-04-11T23:47:16Z", String(repeating: "x", count: 5_000),
    ]

    /// Bodies with a place for a value, by route; the paths' names are tried as well.
    private static let requests: [(method: String, path: [String], query: [String], bodies: [String])] = [
        (
            "POST", ["v1", "workflows"], [],
            [
                #"{"type":"sum","id":"a","input":?}"#, #"{"type":"sum","input":1,"version":?}"#, #"{"type":?}"#,
                #"{"type":"sum","input":1,"id":?}"#, #"{"type":"sum","input":1,"attributes":?}"#,
                #"{"type":"sum","input":1,"namespace":?}"#, "?",
            ]
        ),
        ("GET", ["v1", "workflows"], ["limit", "after", "status", "attribute", "startedFrom", "startedBefore"], []),
        ("DELETE", ["v1", "workflows"], ["finished", "olderThan", "keep"], []),
        ("GET", ["v1", "workflows", "*", "result"], ["wait", "namespace"], []),
        ("GET", ["v1", "workflows", "*", "history"], ["limit", "after", "values"], []),
        ("GET", ["v1", "workflows", "*", "checkpoints", "*"], ["limit", "from"], []),
        ("GET", ["v1", "workflows", "*", "stream"], ["after", "limit", "stream"], []),
        ("POST", ["v1", "workflows", "*", "fork"], [], [#"{"from":?}"#, #"{"from":"a","id":?}"#]),
        ("POST", ["v1", "workflows", "*", "pause"], [], [#"{"reason":?}"#]),
        (
            "POST", ["v1", "workflows", "*", "signals", "*"], [],
            [#"{"value":?}"#, #"{"value":1,"sender":"s","number":?}"#, #"{"value":1,"sender":?,"number":1}"#]
        ),
        ("POST", ["v1", "workflows", "*", "queries", "*"], [], [#"{"input":?}"#]),
        ("POST", ["v1", "awakeables", "*"], [], [#"{"value":?}"#, #"{"reject":?}"#]),
        (
            "POST", ["v1", "schedules"], [],
            [
                #"{"name":?,"workflow":"sum","everySeconds":60}"#, #"{"name":"s","workflow":"sum","everySeconds":?}"#,
                #"{"name":"t","workflow":"sum","everySeconds":60,"jitterSeconds":?}"#,
                #"{"name":"u","workflow":"sum","everySeconds":60,"catchUpSeconds":?}"#,
                #"{"name":"v","workflow":"sum","cron":?}"#,
                #"{"name":"w","workflow":"sum","cron":"@daily","timeZone":?}"#,
                #"{"name":"x","workflow":"sum","everySeconds":60,"input":?}"#,
            ]
        ),
        (
            "POST", ["v1", "schedules", "*", "backfill"], [],
            [#"{"from":?,"to":"2026-01-01"}"#, #"{"from":"1970-01-01","to":?}"#]
        ),
        ("POST", ["v1", "objects", "total", "*", "add"], ["wait"], [#"{"input":?}"#, #"{"input":1,"id":?}"#]),
        (
            "POST", ["v1", "workers"], [],
            [
                #"{"queue":?,"tasks":["a"]}"#, #"{"queue":"q","tasks":?}"#, #"{"queue":"q","tasks":["a"],"slots":?}"#,
                #"{"queue":"q","tasks":["a"],"labels":?}"#, #"{"queue":"q","tasks":["a"],"resources":?}"#,
                #"{"queue":"q","tasks":["a"],"id":?}"#,
            ]
        ),
        ("POST", ["v1", "workers", "*", "poll"], [], [#"{"queue":?,"tasks":["a"],"slots":0}"#]),
        (
            "POST", ["v1", "workers", "*", "heartbeat"], [],
            [
                #"{"queue":"q","tasks":["a"],"assignments":?}"#,
                #"{"queue":"q","tasks":["a"],"assignments":[{"token":?}]}"#,
            ]
        ),
        ("POST", ["v1", "bodies", "*"], [], [#"{"offset":?}"#, #"{"offset":0,"bytes":?}"#]),
        ("POST", ["v1", "tasks", "*"], [], [#"{"output":?}"#, #"{"failure":?}"#, #"{"failure":{"message":?}}"#]),
        (
            "POST", ["v1", "graphs"], [],
            [
                #"{"graph":?}"#, #"{"graph":{"tasks":?}}"#, #"{"graph":{"tasks":{"a":?}}}"#,
                #"{"graph":{"tasks":{"a":{"attempts":?}}}}"#,
                #"{"graph":{"tasks":{"a":{"priority":?,"resources":?}}}}"#,
                #"{"graph":{"tasks":{"a":{"input":{"$from":?}}}}}"#, #"{"graph":{"tasks":{"a":{}}},"id":?}"#,
            ]
        ),
        ("PATCH", ["v1", "policy"], [], [#"{"maximumWorkflowsPerCluster":?}"#, #"{"targetVoterCount":?}"#, "?"]),
        ("POST", ["v1", "clusters"], [], [#"{"nodes":?}"#]),
        ("GET", ["v1", "clusters", "*"], [], []),
        ("DELETE", ["v1", "nodes", "*"], [], []),
    ]

    @Test("every route answers odd values of each of its types, and the node goes on")
    func routes() async throws {
        let sum = Workflow("sum", version: 1) { (input: [Int], context: WorkflowContext) async throws -> Int in
            try await context.step("sum") { _ in input.reduce(0) { $0 &+ $1 } }
        }
        let total = DurableObject("total", version: 1, initial: 0)
            .on(ObjectMethod<Int, Int>("add")) { (total: inout Int, amount: Int) in
                total &+= amount
                return total
            }
        var configuration = NodeConfiguration(listen: "127.0.0.1:0", data: .memory)
        configuration.limits.inputBytesMax = 1 << 20
        try await withNode(configuration, workflows: [sum, total]) { node in
            let api = HTTPAPI(node: node)
            _ = try await node.start(sum, id: "known", input: [1])
            var answers = 0
            for route in Self.requests {
                for (path, query, body) in Self.variants(of: route) {
                    let request = HTTPRequest(
                        method: route.method, path: "/" + path.joined(separator: "/"), segments: path, query: query,
                        body: Array(body.utf8))
                    let answer = await api.respond(to: request)
                    #expect((200..<600).contains(answer.status))
                    #expect(
                        answer.status != 500,
                        "\(route.method) \(path) \(query) \(body): \(String(decoding: answer.body, as: UTF8.self))")
                    answers += 1
                }
            }
            #expect(answers > 500)
            #expect(try await node.start(sum, id: "behind", input: [1, 2]).result() == 3)
        }
    }

    private static func variants(
        of route: (method: String, path: [String], query: [String], bodies: [String])
    ) -> [(path: [String], query: [(name: String, value: String)], body: String)] {
        let usual = route.path.map { $0 == "*" ? "known" : $0 }
        var variants: [(path: [String], query: [(name: String, value: String)], body: String)] = []
        for template in route.bodies {
            for value in values { variants.append((usual, [], template.replacing("?", with: value))) }
        }
        for name in route.query {
            // Where somebody waits, it is not for long.
            for text in texts where name != "wait" || text != "9223372036854775807s" {
                variants.append(
                    (
                        usual,
                        [(name, text)] + (name == "wait" || !route.path.contains("stream") ? [] : [("wait", "0s")]), ""
                    ))
            }
        }
        for place in route.path.indices where route.path[place] == "*" {
            for text in texts where !text.isEmpty {
                var path = usual
                path[place] = text
                let query = route.path.contains("stream") ? [(name: "wait", value: "0s")] : []
                variants.append((path, query, route.bodies.first?.replacing("?", with: "1") ?? ""))
            }
        }
        return variants
    }
}
