import FlotillaIO
import FlotillaSimulation
import FlotillaValues
import Foundation
import Testing

@testable import FlotillaHost

@Suite struct FrameTests {
    @Test("an error keeps its type and message if a field does not parse")
    func unparsableField() {
        let payload = #"{"type":"Declined","message":"no funds","value":{"a":1,"a":2}}"#
        let failure = WorkflowFailure(ErrorJSON.error(Array(payload.utf8)))
        #expect(failure.type == "Declined")
        #expect(failure.message.hasPrefix("no funds (its fields cannot be recorded"))
    }

    private static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../..").standardized

    @Test("frames arrive whole wherever the stream is split", arguments: [1, 7, 32, 33, 1_000])
    func splits(size: Int) throws {
        let frames = [
            Frame(kind: .idle), Frame(kind: .step, flags: .heard, call: 1, scope: 2, execution: .max, name: "größe"),
            Frame(kind: .done, options: [1, 2], payload: Array(repeating: 9, count: 500)),
        ]
        var (bytes, reader, read) = ([UInt8](), FrameReader(), [Frame]())
        for frame in frames { frame.append(to: &bytes) }
        for start in stride(from: 0, to: bytes.count, by: size) {
            read += try bytes[start...].prefix(size).withUnsafeBytes { try reader.read($0) }
        }
        #expect(read == frames)
    }

    @Test("the C header and the manual have every kind of frame, with its number")
    func header() throws {
        let header = try String(contentsOf: Self.root.appendingPathComponent("SDKs/c/flotilla.h"), encoding: .utf8)
        let manual = try String(
            contentsOf: Self.root.appendingPathComponent("docs/reference/c-abi.md"), encoding: .utf8)
        for kind in Frame.Kind.allCases {
            let name = "\(kind)".map { $0.isUppercase ? "_\($0)" : $0.uppercased() }.joined()
            #expect(header.contains("FLOTILLA_FRAME_\(name) = \(kind.rawValue),"))
            #expect(manual.contains("`\(name)`"), "\(name)")
        }
    }

    @Test("a handle with a wrong hello closes with the reason")
    func wrongHello() async throws {
        try await hosted { _ in
            let cases: [([String: JSONValue], String)] = [
                (["role": "node", "protocol": 2], "protocol 2"), (["role": "king"], "role must be"),
                (["role": "node", "settings": ["dta": "x"]], "did you mean --data"),
                (["role": "node", "settings": ["memory": true, "join": "127.0.0.1:1"]], "needs --listen"),
                (["role": "node", "workflows": [["name": "$x", "version": 1]]], "does not begin with"),
                (["role": "node", "workflows": [["name": "a", "version": 0]]], "version must be"),
                (["role": "node", "objects": [["name": "a/b", "version": 1]]], "without '/'"),
                (["role": "node", "services": [["name": "a b", "version": 1]]], "letters"),
            ]
            for (options, reason) in cases {
                let message = try TestHost(options).closed?.json["message"]?.text
                try #require(message?.contains(reason) == true, "\(message ?? "not closed")")
            }
        }
    }

    @Test("random bytes close the handle, and trap nothing", arguments: Simulation.seeds(3))
    func randomBytes(seed: UInt64) async throws {
        try await hosted { _ in
            var random = SeededGenerator(seed: seed)
            for _ in 0..<100 {
                let host = try TestHost(["role": "replay"])
                var bytes: [UInt8] = []
                for _ in 0..<20 { Fuzz.frame(&random).append(to: &bytes) }
                for _ in 0..<3 { bytes[Int.random(in: bytes.indices, using: &random)] = UInt8(random.next() & 255) }
                _ = bytes.withUnsafeBytes { host.session.exchange($0, into: .init(start: nil, count: 0)) }
                host.send(Frame(kind: .stop))
                host.session.close()
                try host.wait("the end, seed \(seed)") { host.closed != nil }
            }
        }
    }

    @Test("whatever a function sends in its turns, the fleet goes on", arguments: Simulation.seeds(6))
    func randomTurns(seed: UInt64) async throws {
        try await hosted { _ in
            var random = SeededGenerator(seed: seed)
            func act(_ execution: TestHost.Execution, depth: Int, scope: UInt32) {
                for _ in 0..<(depth < 4 ? 3 : 0) {
                    var frame = Fuzz.frame(&random)
                    guard (Frame.Kind.step.rawValue...Frame.Kind.serviceLog.rawValue).contains(frame.kind.rawValue)
                    else {
                        if (10...17).contains(frame.kind.rawValue), random.next() % 4 == 0 { execution.send(frame) }
                        continue
                    }
                    frame.options = Fuzz.options(for: frame.kind, &random).canonicalBytes
                    let call = execution.call(
                        frame.kind, frame.name, try? JSONValue(parsing: frame.options), value: frame.json, scope: scope
                    ) { act(execution, depth: depth + 1, scope: $0.kind == .enter ? $0.call : 0) }
                    execution.steps[call] = { _ in
                        var answer = Fuzz.frame(&random)
                        (answer.kind, answer.execution) = (random.next() % 2 == 0 ? .done : .failed, 0)
                        return answer
                    }
                }
            }
            let host = try TestHost(
                ["role": "simulation", "nodes": 1, "seed": .unsigned(seed)],
                ["wild": { execution, _ in act(execution, depth: 0, scope: 0) }, "tame": { $0.finish($1) }])
            for number in 0..<60 { try host.start("wild", "w\(number)") }
            try host.request("POST /host/simulation/advance", ["duration": "300ms"])
            for number in 0..<60 { try host.request("POST /v1/workflows/w\(number)/terminate", [:]) }
            try host.start("tame", "t", 7)
            try #require(try host.result("t")["output"] == 7, "seed \(seed)")
        }
    }
}

private enum Fuzz {
    static let values: [JSONValue] = [
        .null, true, 0, 1, 2, -1, 3, .integer(.max), .integer(.min), .unsigned(.max), 1e308, 0.5, "", "a", "a", "$a",
        "0s", "5ms", "5ms", "36500d", "999999d", "1678-01-01T00:00:00Z", "2262-04-11T23:47:16Z", "9999-01-01T00:00:00Z",
        [], [1, 1], ["a", 2], ["a": "b"], ["a": .null], ["a": -1], ["tasks": ["a": [:]]],
        .string(String(repeating: "é", count: 400)),
    ]

    static func frame(_ random: inout SeededGenerator) -> Frame {
        Frame(
            kind: Frame.Kind.allCases.randomElement(using: &random) ?? .idle,
            flags: Frame.Flags(rawValue: UInt16(random.next() & 255)), call: UInt32(random.next() % 6),
            scope: UInt32(random.next() % 3), execution: random.next() % 2,
            name: ["a", "a", "a", "b", "tame", "", "$x", "GET /"].randomElement(using: &random) ?? "",
            payload: values.randomElement(using: &random)?.canonicalBytes ?? [])
    }

    /// Mostly options that the call knows, with values of every kind.
    static func options(for kind: Frame.Kind, _ random: inout SeededGenerator) -> JSONValue {
        let names: [Frame.Kind: [String]] = [
            .step: ["key", "retry", "atMostOnce"], .sleep: ["duration", "until"], .timer: ["duration"],
            .timeout: ["duration"], .receive: ["timeout", "type"], .reply: ["of"], .await: ["of", "timeout"],
            .awakeable: ["timeout", "heartbeatTimeout"], .child: ["version", "id", "attributes", "options"],
            .signal: ["id"], .callObject: ["object", "key"], .task: ["retry", "resources", "priority", "queue"],
            .graph: ["graph"], .condition: ["timeout"], .continueAsNew: ["version"],
            .map: ["count", "keys", "concurrency", "tolerates", "until"],
        ]
        let likely: [String: [JSONValue]] = [
            "duration": ["0s", "5ms", "36500d"], "version": [1, 4_294_967_295], "count": [0, 2], "of": [1, 2, 3],
            "retry": [
                ["attempts": 2, "delay": "0s"], ["delay": "36500d", "maxDelay": "36500d", "factor": 1_000],
                ["attempts": 1, "attemptTimeout": "36500d", "heartbeatTimeout": "36500d", "totalTimeout": "36500d"],
            ], "options": [["priority": .integer(.min)], ["timeout": "3650d", "delay": "3650d"]],
        ]
        var members: [String: JSONValue] = [:]
        for name in names[kind] ?? [] {
            let choices = random.next() % 4 == 0 ? values : likely[name] ?? (random.next() % 2 == 0 ? values : [.null])
            members[name] = choices.randomElement(using: &random)
        }
        return .object(members)
    }
}
