import FlotillaIO
import FlotillaSimulation
import FlotillaValues
import Testing

@testable import FlotillaHost

/// What a function in another language observes, on simulated fleets.
@Suite struct HostedExecutionTests {
    /// Three branches race with steps, sleeps and records. Each step returns what the function has seen so far.
    private static func race(_ execution: TestHost.Execution, _ input: JSONValue) {
        var (seen, open) = ("", 3)
        func go(_ branch: Int, _ round: Int) {
            seen += "\(branch)"
            guard round < 6 else {
                open -= 1
                return open == 0 ? execution.finish(.string(seen)) : ()
            }
            let next: (Frame) -> Void = { _ in go(branch, round + 1) }
            switch (branch + round) % 4 {
            case 0: execution.call(.sleep, "sleep", ["duration": .string("\(branch * 3)ms")], then: next)
            case 1: execution.call(.now, then: next)
            // Refused at once, so that a turn follows from the last one without a record.
            case 2 where branch == 0: execution.call(.step, "$reserved", then: next)
            default:
                let before = JSONValue.string(seen)
                let work: (Frame) -> Frame? = { _ in .done(before) }
                execution.step("work", run: work) { reply in
                    if reply.json != before { seen += "!" }
                    next(reply)
                }
            }
        }
        for branch in 0..<3 { go(branch, 0) }
    }

    @Test("racing branches replay in their first order, through crashes", arguments: Simulation.seeds(6))
    func races(seed: UInt64) async throws {
        try await hosted { _ in
            let functions: [String: TestHost.Function] = ["race": Self.race]
            let host = try TestHost(
                ["role": "simulation", "seed": .unsigned(seed), "replayAlways": .bool(seed % 2 == 0)], functions)
            for number in 0..<4 { try host.start("race", "r\(number)") }
            let victim = JSONValue.unsigned(seed % 3 + 1)
            try host.request("POST /host/simulation/crash", ["node": victim, "powerLoss": true])
            try host.request("POST /host/simulation/restart", ["node": victim])
            for number in 0..<4 {
                let seen = try host.result("r\(number)")["output"]?.text ?? ""
                try #require(seen.count == 21 && !seen.contains("!"), "seed \(seed): \(seen)")
                let mismatch = try host.replay("r\(number)", functions)
                try #require(mismatch == .null, "seed \(seed): \(mismatch?.text ?? "")")
            }
        }
    }

    @Test("a step's own error has its type and value in the function, in an exported history and in the result")
    func ownError() async throws {
        try await hosted { _ in
            let error: JSONValue = ["type": "Declined", "message": "no money", "value": ["left": 3]]
            let cause: JSONValue = ["type": "Declined", "value": ["left": 3]]
            func charge(_ execution: TestHost.Execution, then: @escaping (Frame) -> Void) {
                execution.step("charge", run: { _ in Frame(kind: .failed, payload: error.canonicalBytes) }, then: then)
            }
            let functions: [String: TestHost.Function] = [
                "catches": { execution, _ in charge(execution) { execution.finish($0.json["failure"]?["cause"] ?? 0) }
                },
                "throws": { execution, _ in
                    charge(execution) { execution.send(Frame(kind: .throw, flags: .unchanged, scope: $0.call)) }
                },
            ]
            let host = try TestHost(["role": "simulation", "nodes": 1], functions)
            try host.start("catches", "c")
            try #require(try host.result("c")["output"] == cause)
            try #require(try host.replay("c", functions) == .null)
            try host.start("throws", "t")
            try #require(
                try host.result("t")["failure"] == ["type": "Declined", "message": "no money", "cause": cause])
        }
    }

    @Test("a new signal of a wrong type is dropped, and one that earlier code accepted pauses the run")
    func wrongSignal() async throws {
        try await hosted { _ in
            var wantsText = false
            let host = try TestHost(
                ["role": "simulation", "nodes": 1],
                [
                    "waits": { execution, _ in
                        execution.accepts = { ($0.text != nil) == wantsText }
                        execution.call(.receive, "go", ["type": "Number"]) { first in
                            execution.answer = { first.json }
                            execution.call(.receive, "end") { _ in execution.finish(first.json) }
                        }
                        execution.send(Frame(kind: .answers, name: "first"))
                    }
                ])
            try host.start("waits", "w")
            for value in ["text", 5] as [JSONValue] {
                try host.request("POST /v1/workflows/w/signals/go", ["value": value])
            }
            try host.wait("the second signal") {
                try host.request("POST /v1/workflows/w/queries/first", [:]).json["output"] == 5
            }
            try host.request("POST /host/simulation/advance", ["duration": "30s"])
            try #require(host.executions.isEmpty, "the run is evicted")
            wantsText = true
            try host.request("POST /v1/workflows/w/signals/end", ["value": 0])
            try host.wait("the pause") { try host.status("w") == "paused" }
            wantsText = false
            try host.request("POST /v1/workflows/w/resume", [:])
            try #require(try host.result("w")["output"] == 5)
        }
    }

    @Test("an operator's retry after a timeout that the host enforces starts that timeout over")
    func retriedTimer() async throws {
        try await hosted { _ in
            let host = try TestHost(
                ["role": "simulation", "nodes": 1, "skipsTime": false],
                [
                    "waits": { execution, _ in
                        let timer = execution.call(.timer, "timeout", ["duration": "1h"]) { reply in
                            guard reply.kind == .value else { return }
                            let error: JSONValue = ["type": "TimeoutError", "message": ""]
                            execution.send(Frame(kind: .throw, scope: reply.call, payload: error.canonicalBytes))
                        }
                        execution.call(.receive, "go") { reply in
                            execution.send(Frame(kind: .cancel, call: timer))
                            execution.finish(reply.json)
                        }
                    }
                ])
            try host.start("waits", "w")
            try host.request("POST /host/simulation/advance", ["duration": "1s"])
            try host.request("POST /host/simulation/skip", ["duration": "2h"])
            try #require(try host.result("w")["failure"]?["type"] == "TimeoutError")
            try host.request("POST /v1/workflows/w/retry", [:])
            try host.request("POST /host/simulation/advance", ["duration": "10s"])
            try host.request("POST /v1/workflows/w/signals/go", ["value": 1])
            try #require(try host.result("w")["output"] == 1)
        }
    }

    @Test(
        "an error comes out of a scope as itself, and a retry redoes the step that threw it and not its twin",
        arguments: [Frame.Kind.branch, .shield, .compensating, .timeout])
    func scopes(kind: Frame.Kind) async throws {
        try await hosted { _ in
            var (isMended, attempts, replies) = (false, [String](), [Frame.Kind]())
            func step(_ execution: TestHost.Execution, _ name: String, then: @escaping (Frame) -> Void) {
                let error: JSONValue = ["type": "Down", "message": "no answer"]
                let run: (Frame) -> Frame? = { _ in
                    attempts.append(name)
                    return isMended ? .done(1) : Frame(kind: .failed, payload: error.canonicalBytes)
                }
                execution.step(name, run: run, then: then)
            }
            func rethrow(_ execution: TestHost.Execution, _ failure: Frame) {
                execution.call(kind, "scope", kind == .timeout ? ["duration": "1h"] : nil) { event in
                    let isInside = event.kind == .enter
                    if !isInside { replies.append(event.kind) }
                    let (scope, origin) = isInside ? (event.call, failure.call) : (0, event.call)
                    execution.send(Frame(kind: .throw, flags: .unchanged, call: scope, scope: origin))
                }
            }
            let twins: TestHost.Function = { execution, _ in
                step(execution, "first") { first in
                    step(execution, "second") { _ in
                        if first.kind == .value { execution.finish(1) } else { rethrow(execution, first) }
                    }
                }
            }
            let host = try TestHost(["role": "simulation", "nodes": 1], ["twins": twins])
            try host.start("twins", "t")
            try #require(try host.result("t")["failure"]?["type"] == "Down" && replies == [.rethrow])
            isMended = true
            try host.request("POST /v1/workflows/t/retry", [:])
            try #require(
                try host.result("t")["output"] == 1 && attempts == ["first", "second", "first"], "\(attempts)")
        }
    }

    @Test("a wait for a result skips a year's sleep, and names a wait that nothing ends")
    func skipping() async throws {
        try await hosted { _ in
            let host = try TestHost(
                ["role": "simulation", "nodes": 1],
                [
                    "sleeps": { run, _ in run.call(.sleep, "sleep", ["duration": "365d"]) { _ in run.finish(1) } },
                    "waits": { run, _ in run.call(.receive, "approval") },
                ])
            try host.start("sleeps", "s")
            try #require(try host.result("s")["output"] == 1)
            try host.start("waits", "w")
            try #require(try host.result("w")["message"]?.text?.contains("approval") == true)
        }
    }
}
