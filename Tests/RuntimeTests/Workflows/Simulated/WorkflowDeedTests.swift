import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaCommands
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Who did it, in the record of a run", .timeLimit(.minutes(5)))
struct WorkflowDeedTests {
    // MARK: In the state

    private static let signal = WorkflowOperation.message(
        .send(.init(workflowID: "a", box: Mailbox(.signal, "s"), value: [49], sender: "desk", number: 1)))

    /// A run that was started, told something, paused and resumed.
    private static func bench(by principal: String, level: UInt32) throws -> Bench {
        var bench = Bench()
        try bench.apply([Bench.register(1)], level: level)
        for operation in [
            Bench.start("a"), signal, .controlRun(workflowID: "a", .pause, reason: ""),
            .controlRun(workflowID: "a", .resume, reason: ""),
        ] {
            bench.time += 1
            // Asked again, it is no new deed.
            for _ in 1...2 { try bench.apply([operation], by: principal, level: level) }
        }
        return bench
    }

    @Test("below the level that all members know a record is the same, byte for byte, whoever asked")
    func older() throws {
        let former = UInt32(1)
        let named = try Self.bench(by: "certificate:ann", level: former).machine.snapshotView().serialize()
        #expect(try named == Self.bench(by: "", level: former).machine.snapshotView().serialize())
        let known = try Self.bench(by: "certificate:ann", level: FeatureLevel.release2)
        #expect(named != known.machine.snapshotView().serialize())
    }

    @Test("deeds and senders are in a snapshot, go with the run to its next execution, and stay in the former one")
    func kept() throws {
        var bench = try Self.bench(by: "certificate:ann", level: FeatureLevel.release2)
        let deeds = try #require(bench.machine.run("a")?.deeds)
        #expect(deeds.map(\.kind) == [.start, .pause, .resume] && deeds.map(\.doneAt) == [1001, 1003, 1004])
        #expect(deeds.allSatisfy { $0.principal == "certificate:ann" })
        let restored = WorkflowStateMachine()
        try restored.restore(
            bench.machine.snapshotView().serialize(), formatVersion: WorkflowStateMachine.formatVersion)
        #expect(restored.run("a")?.deeds == deeds && restored.stateHash == bench.machine.stateHash)
        let message = restored.run("a")?.messages?.messages[StepKey("signal/s", 0)]
        #expect(message?.principal == "certificate:ann")

        let next = CompositionOperation.Continuation(
            run: Bench.address("a"), type: Bench.type, input: [50], formerID: RunID(high: 7, low: 50))
        #expect(try bench.apply([.composition(.continueRun(next))], epoch: 2, by: "x").refusal == nil)
        #expect(bench.machine.run("a")?.deeds == deeds && bench.machine.run("a~1")?.deeds == deeds)
    }

    @Test("of many deeds the first and the latest are kept")
    func many() throws {
        var bench = try Self.bench(by: "certificate:ann", level: FeatureLevel.release2)
        for number in 0..<Run.deedsMax {
            bench.time += 1
            let action: WorkflowAction = number.isMultiple(of: 2) ? .pause : .resume
            try bench.apply(
                [.controlRun(workflowID: "a", action, reason: "")], by: "token:\(number)", level: FeatureLevel.release2)
        }
        let deeds = try #require(bench.machine.run("a")?.deeds)
        #expect(deeds.count == Run.deedsMax && deeds[0].kind == .start)
        #expect(deeds.dropFirst().map(\.principal) == (1..<Run.deedsMax).map { "token:\($0)" })
    }

    // MARK: In a fleet

    private struct Broken: Error {}

    /// Fails once, then is told something, answers something, and sleeps.
    private static let desk = Workflow("desk", version: 1) { (_: Int, context: WorkflowContext) async throws in
        try await context.step("check") { step in
            guard step.fencingToken > 1 else { throw Broken() }
        }
        _ = try await context.receive(WorkflowSignal<Int>("approval"))
        let request = try await context.receive(WorkflowUpdate<Int, Int>("amount"))
        try await request.reply(request.input)
        try await context.sleep(for: .seconds(86_400))
    }

    /// Asks nodes in turn, each time as somebody else.
    private struct Caller {
        let simulation: SimulatedCluster
        var count = 0

        mutating func ask(
            _ method: String, _ path: String, as name: String, bearer token: String? = nil, body: String = ""
        ) async throws -> JSONValue {
            count += 1
            let node = try simulation.node(1 + count % 3)
            let certificate = PeerCertificate.client(name, .admin, cluster: try await node.running().identity.cluster)
            let request = HTTPRequest(
                method, "/v1/workflows" + path, bearer: token, certificate: certificate, body: body)
            let response = await HTTPAPI(node: node, access: node.access.control).respond(to: request)
            let text = String(decoding: response.body, as: UTF8.self)
            #expect((200..<300).contains(response.status), "\(method) \(path): \(text)")
            return response.body.isEmpty ? .null : try JSONValue(parsing: response.body)
        }

        /// Asks again and again until the run stands so.
        mutating func wait(for status: String, of id: String) async throws {
            for _ in 0..<1_000 where try await ask("GET", "/\(id)", as: "reader")["status"]?.text != status {
                await simulation.advance(by: .milliseconds(50))
            }
            #expect(try await ask("GET", "/\(id)", as: "reader")["status"]?.text == status)
        }
    }

    @Test("a history says who started, controlled, forked, signalled and updated a run, on whichever node they did it")
    func fleet() async throws {
        let certificates = try TestCertificates(nodes: 1...3)
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            simulation.configure = {
                $0.certificates = NodeCertificates(folder: certificates.folder.path, node: $0.id.rawValue)
            }
            for _ in 1...3 { simulation.addNode(workflows: [Self.desk]) }
            try await simulation.untilFormed()
            var caller = Caller(simulation: simulation)
            _ = try await caller.ask("POST", "", as: "ann", body: #"{"type":"desk","id":"a","input":0}"#)
            try await caller.wait(for: "failed", of: "a")
            _ = try await caller.ask("POST", "/a/retry", as: "ben")
            _ = try await caller.ask("POST", "/a/signals/approval", as: "cem", body: #"{"value":1}"#)
            _ = try await caller.ask("POST", "/a/updates/amount", as: "dan", body: #"{"input":2,"id":"u-1"}"#)
            _ = try await caller.ask("POST", "/a/pause", as: "eve")
            _ = try await caller.ask("POST", "/a/resume", as: "fay")
            _ = try await caller.ask("POST", "/a/fork", as: "gus", body: #"{"from":"check","id":"b"}"#)
            _ = try await caller.ask("POST", "/b/terminate", as: "hal")
            _ = try await caller.ask("POST", "/a/cancel", as: "ida")
            try await caller.wait(for: "cancelled", of: "a")

            let history = try await caller.ask("GET", "/a/history", as: "reader")
            let deeds = history["workflow"]?["deeds"]?.elements ?? []
            #expect(deeds.map { $0["kind"]?.text } == ["start", "retry", "pause", "resume", "cancel"])
            #expect(
                deeds.map { $0["principal"]?.text }
                    == ["ann", "ben", "eve", "fay", "ida"].map { "certificate:\($0)" })
            let messages = (history["events"]?.elements ?? []).filter { $0["kind"]?.text == "message" }
            #expect(messages.map { $0["principal"]?.text } == ["certificate:cem", "certificate:dan"])
            let table = ClientTables.history(history)
            for name in ["ann", "cem", "dan", "ida"] { #expect(table.contains("certificate:\(name)"), "\(table)") }
            let fork = try await caller.ask("GET", "/b/history", as: "reader")["workflow"]?["deeds"]?.elements ?? []
            #expect(fork.map { $0["kind"]?.text } == ["fork", "terminate"])
            #expect(fork.map { $0["principal"]?.text } == ["certificate:gus", "certificate:hal"])

            let whole = try await simulation.node(2).wholeHistory(of: "a")
            let read = try WorkflowHistory(json: HistoryJSON.value(whole).bytes)
            #expect(read.deeds?.map(\.kind) == whole.deeds?.map(\.kind) && read.deeds?.count == 5)
            #expect(read.deeds?.map(\.principal) == whole.deeds?.map(\.principal))
            #expect(read.events.map(\.principal) == whole.events.map(\.principal))
        }
        _ = certificates
    }

    @Test("a fleet with an older node records nobody and stays whole, until that is upgraded")
    func upgrade() async throws {
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            simulation.configure = { if $0.id == NodeID(1) { $0.featureLevel = UInt32(1) } }
            for _ in 1...3 { simulation.addNode(workflows: [Self.desk]) }
            try await simulation.untilFormed()
            func deeds(of id: String) async throws -> [WorkflowDeed]? {
                _ = try await CommandPrincipal.$current.withValue("certificate:ann") {
                    try await simulation.node(1).start(Self.desk, id: id, input: 0)
                }
                try await simulation.untilConverged()
                return try await simulation.node(2).wholeHistory(of: id).deeds
            }
            #expect(try await deeds(of: "a") == nil)
            simulation.configure = nil
            await simulation.stop(1)
            simulation.restart(1)
            try await simulation.untilFormed()
            try await simulation.wait(until: "the level rises", within: .seconds(20)) {
                for node in 1...3 where try await simulation.node(node).status().featureLevel < FeatureLevel.release2 {
                    return false
                }
                return true
            }
            #expect(try await deeds(of: "b")?.map(\.principal) == ["certificate:ann"])
        }
    }
}
