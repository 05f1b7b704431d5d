import FlotillaIO
import FlotillaValues
import Testing

@testable import FlotillaHost

/// Hosts of real nodes.
@Suite struct NodeRoleTests {
    private static func oneStep(_ run: @escaping (Frame) -> Frame?) -> [String: TestHost.Function] {
        ["one": { execution, _ in execution.step("work", run: run) { execution.finish($0.json) } }]
    }

    @Test(
        "a step that is running when its handle closes records nothing, and runs again in the process that takes over")
    func takeover() async throws {
        try await hosted { directory in
            let options: [String: JSONValue] = ["role": "node", "settings": ["data": .string(directory)]]
            var keys: [String] = []
            let first = try TestHost(
                options,
                Self.oneStep { attempt in
                    keys.append(attempt.name)
                    return nil
                })
            let second = try TestHost(
                options,
                Self.oneStep { attempt in
                    keys.append(attempt.name)
                    return .done(.bool(attempt.flags.contains(.mayBeDuplicate)))
                })
            try #require(first.ready?["listen"] == .null && second.ready?["isNode"] == false)
            try second.start("one", "a")
            try first.wait("the attempt") { !keys.isEmpty }
            first.session.close()
            try #require(try second.result("a")["output"] == true)
            try #require(keys.count == 2 && keys[0] == keys[1] && second.ready?["isNode"] == true)
            let third = try TestHost(options.merging(["exclusive": true]) { $1 })
            try #require(third.closed?.json["code"] == "dataUnusable")
        }
    }

    @Test("a host gets values as they were written only if it asks for that", arguments: [false, true])
    func verbatim(asks: Bool) async throws {
        try await hosted { _ in
            let written = Array(#"{"z":100.00,"a":1}"#.utf8)
            var seen: [UInt8] = []
            let function: TestHost.Function = { execution, _ in
                execution.step("work") { _ in
                    Frame(kind: .done, payload: written)
                } then: { reply in
                    seen = reply.payload
                    execution.send(Frame(kind: .exit, payload: written))
                }
            }
            let host = try TestHost(
                ["role": "node", "verbatim": .bool(asks), "settings": ["memory": true]], ["one": function])
            try host.start("one", "a")
            let response = try host.request("GET /v1/workflows/a/result?wait=50s").payload
            let expected = asks ? written : Array(#"{"a":1,"z":100}"#.utf8)
            let output = try JSONText(verbatim: response).members["output"]?.bytes
            try #require(seen == expected && output == expected)
        }
    }

    @Test("a host that stops exchanging loses its runs to another node, and takes runs again afterwards")
    func stall() async throws {
        try await hosted { _ in
            var (hasBegun, answers) = (false, false)
            let stuck = try TestHost(
                ["role": "node", "stallTimeout": "300ms", "settings": ["memory": true, "listen": "127.0.0.1:0"]],
                Self.oneStep { _ in
                    hasBegun = true
                    return answers ? .done("first") : nil
                })
            try stuck.start("one", "a")
            try stuck.wait("the attempt") { hasBegun }
            let join = try #require(stuck.ready?["listen"])
            let other = try TestHost(
                ["role": "node", "settings": ["memory": true, "id": 2, "listen": "127.0.0.1:0", "join": join]],
                Self.oneStep { _ in .done("second") })
            // Work that the stuck host does not take.
            stuck.session.pipe.send(Frame(kind: .log))
            try #require(try other.result("a")["output"] == "second")
            (answers, other.peers) = (true, [stuck])
            var number = 0
            try other.wait("a run on the first node") {
                number += 1
                try other.start("one", "b\(number)")
                return try other.result("b\(number)")["output"] == "first"
            }
        }
    }

    @Test("a run is not evicted while its host is slow to end a turn")
    func slowTurn() async throws {
        try await hosted { _ in
            let host = try TestHost(
                ["role": "node", "evictAfter": "20ms", "settings": ["memory": true]],
                [
                    "slow": { execution, _ in
                        execution.call(.receive, "never")
                        execution.step("work", run: { _ in .done(1) }) { reply in
                            // Many times the wait for an eviction.
                            (try? WakeSignal())?.wait(milliseconds: 300)
                            execution.finish(reply.json)
                        }
                    }
                ])
            try host.start("slow", "s")
            try #require(try host.result("s")["output"] == 1 && host.begunCount == 1)
        }
    }

    @Test("a worker runs the functions of a node, and its requests reach that node")
    func worker() async throws {
        try await hosted { _ in
            let node = try TestHost(
                ["role": "node", "settings": ["memory": true, "http": "127.0.0.1:0", "workflows-on": "q"]],
                Self.oneStep { _ in .done("node") })
            let worker = try TestHost(
                ["role": "worker", "settings": ["join": try #require(node.ready?["http"]), "queue": "q"]],
                Self.oneStep { _ in .done("worker") })
            try worker.start("one", "a")
            try #require(try worker.result("a")["output"] == "worker")
            try #require(try worker.result("none")["code"] == "notFound")
            worker.send(Frame(kind: .stop))
            try worker.wait("the end") { worker.closed != nil }
            try #require(worker.closed?.payload == [])
        }
    }
}
