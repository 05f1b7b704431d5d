import Flotilla
import FlotillaIO
import FlotillaNode
import FlotillaRuns
import FlotillaSimulation
import FlotillaValues
import FlotillaWorkflows

extension Scenario {
    /// Random programs of every context call, disturbed by operators and deploys, and checked against a ledger of effects.
    package static let programs = Scenario(
        name: "programs",
        summary:
            "workflows made at random of every context call, under evictions, crashes, cancellations, pauses, retries, "
            + "forks and deploys: replays agree, and effects are compensated exactly once",
        nodeCounts: [1, 1, 1, 1, 3], rates: FaultRates([:]),
        limits: SimulationLimits(virtualTime: .seconds(1_200), steps: 50_000_000)
    ) { run in
        try await withCluster(in: run.world) { cluster in try await ProgramPlay(run, cluster).play() }
    }
}

/// The scenario draws its own disturbances and has no fault schedule: `bodies` covers networks and disks. Touched on
/// the simulation's thread only.
private final class ProgramPlay: @unchecked Sendable {
    // Unchecked: see above.
    private let run: ScenarioRun
    private let cluster: SimulatedCluster
    private let ledger = ProgramLedger()
    private let serials = Lock(0)
    private var started: [String] = []
    private var forks: Set<String> = []
    private var deskVersion = 1
    private var isChanged = false
    private var messageCount = 0

    init(_ run: ScenarioRun, _ cluster: SimulatedCluster) { (self.run, self.cluster) = (run, cluster) }

    private func below(_ bound: Int) -> Int { Int(run.world.random(below: UInt64(bound))) }

    private func workflow<Payload: ProgramPayload>(_ type: Payload.Type) -> Workflow<UInt64, String> {
        Workflow("random_program", version: 1) { [ledger] (seed: UInt64, context: WorkflowContext) in
            try await ProgramExecution<Payload>(context, ledger).run(RandomProgram(seed: seed))
        }
    }

    private var code: [any RegisterableWorkflow] {
        let desk = ProgramNames.desk(version: deskVersion, serials: serials)
        return isChanged
            ? [workflow(ChangedPayload.self), ProgramNames.child(ChangedPayload.self), desk]
            : [workflow(FirstPayload.self), ProgramNames.child(FirstPayload.self), desk]
    }

    func play() async throws {
        let restsAfter = Duration.milliseconds(below(300) + 10)
        cluster.configure = { configuration in
            configuration.limits.restsAfter = restsAfter
            configuration.limits.stepsInMemory = 1
            configuration.groups.snapshotThreshold = 100
        }
        for _ in 0..<run.nodeCount { cluster.addNode(workflows: code) }
        try await cluster.untilFormed()
        let end = run.world.now.advanced(by: run.load)
        while run.world.now < end {
            if started.isEmpty || below(8) == 0 {
                started.append("program-\(started.count)")
                try await cluster.submit(
                    workflow(FirstPayload.self), id: started[started.count - 1], input: run.world.nextSeed())
            }
            // Sometimes only a few events lie between two disturbances.
            try await run.world.sleep(for: .microseconds(below(below(4) == 0 ? 3_000 : 300_000)))
            try await disturb(started[started.count - 1 - below(min(3, started.count))])
            try await throwFailure()
        }
        if isChanged { try await deploy() }
        for id in started { try await finish(id) }
        let desk = ProgramNames.desk(version: deskVersion)
        ledger.checkTickets(against: try await cluster.ask { try await $0.state(of: desk, "a") } ?? [])
        try await throwFailure()
    }

    /// Throws what the ledger found wrong, and logs the history of that run.
    private func throwFailure() async throws {
        guard let (id, failure) = ledger.failure else { return }
        let history = try? await cluster.ask { try await $0.wholeHistory(of: id) }
        for event in history?.events ?? [] {
            run.log("'\(id)' recorded \(event.kind) \(event.name)#\(event.occurrence) at \(event.recordedAt)")
        }
        throw failure
    }

    private func disturb(_ id: String) async throws {
        do {
            switch below(40) {
            case 0, 1: try await restart(cluster.nodes[below(run.nodeCount)])
            case 2: try await deploy()
            case 3, 4, 5: try await cluster.control(id, .cancel)
            case 6, 7: try await cluster.control(id, .pause)
            case 8...14: try await cluster.control(id, .resume)
            case 15...20: try await retry(id)
            case 21: try await fork(id)
            case 22, 23: _ = try? await cluster.node(1).query(id, ProgramNames.query, 0)
            default: try await send(to: id)
            }
        } catch let error as WorkflowError where [.wrongState, .notFound, .alreadyCompleted].contains(error.code) {
            run.log("'\(id)' refuses: \(error)")
        }
    }

    private func restart(_ node: Int) async throws {
        if below(3) == 0 { await cluster.stop(node) } else { cluster.crash(node, dropUnsynced: below(2) == 0) }
        cluster.restart(node, workflows: code)
        try await cluster.untilFormed()
    }

    /// Rolls out the other payload type, which cannot decode what the first one recorded, and a new object version.
    private func deploy() async throws {
        isChanged.toggle()
        deskVersion += 1
        for node in cluster.nodes { try await restart(node) }
    }

    private func retry(_ id: String) async throws {
        guard try await cluster.ask({ try await $0.describe(id).info.status }) == .failed else { return }
        try await ledger.retrying(id) { _ = try await cluster.control(id, .retry) }
    }

    private func fork(_ id: String) async throws {
        let steps = try await cluster.ask { try await $0.describe(id).steps }.filter { !$0.name.hasPrefix("$") }
        guard !steps.isEmpty else { return }
        let (step, fork) = (steps[below(steps.count)], "program-\(started.count)")
        do {
            _ = try await cluster.ask { try await $0.fork(id, from: step.name, occurrence: step.occurrence, id: fork) }
        } catch let error as WorkflowError where error.code == .invalidInput {
            // The run has continued as new since it was described.
            return run.log("'\(id)' refuses: \(error)")
        }
        started.append(fork)
        forks.insert(fork)
    }

    /// Sends a signal, an update or an awakeable's value; one in five cannot be decoded.
    private func send(to id: String) async throws {
        messageCount += 1
        let value: JSONValue = below(5) == 0 ? .integer(1) : .object(["text": .string("m\(messageCount)")])
        switch below(3) {
        case 0: try await cluster.signal(id, WorkflowSignal(ProgramNames.signal), value)
        case 1:
            let update = WorkflowUpdate<JSONValue, Int>(ProgramNames.update)
            _ = try? await cluster.node(1).update(
                id, update, value, updateID: "u\(messageCount)", timeout: .milliseconds(1))
        default: if let token = ledger.tokens.last { try await cluster.resolve(token, value) }
        }
    }

    /// Lets a run end, and checks its effects and its history.
    private func finish(_ id: String) async throws {
        let deadline = run.world.now.advanced(by: .seconds(120))
        while case let known = try await cluster.ask({ try await $0.describe(id) }), !known.info.status.isFinished {
            try await throwFailure()
            guard run.world.now < deadline else {
                let observed = ledger.observations(of: .init(workflowID: id, execution: Int(known.info.execution)))
                throw ScenarioFailure("'\(id)' is \(known.info.status) and waits for \(known.waits). \(observed)")
            }
            // A fork can win a race that its source lost, and then needs a child that the source has left behind.
            if forks.contains(id), known.info.reason?.hasPrefix("the fork waits for the child") == true { return }
            // After a retry, a call can meet a record of the failed path. Only an operator knows that it is another call.
            if ledger.retryCount(of: id) > 0, known.info.reason?.contains("had other arguments than") == true {
                _ = try await cluster.ask { try await $0.resumeAccepting(id) }
            } else if known.info.status == .paused {
                try await cluster.control(id, .resume)
            }
            try await run.world.sleep(for: .milliseconds(200))
        }
        let history = try await cluster.ask { try await $0.wholeHistory(of: id) }
        ledger.checkEffects(of: .init(workflowID: id, execution: Int(history.info.execution)))
        // A retried or forked run keeps records of the path that it left.
        guard ledger.retryCount(of: id) == 0, !forks.contains(id), history.info.execution == 1 else { return }
        try await replay(history: history, against: workflow(FirstPayload.self))
    }
}
