import Flotilla
import FlotillaIO
import FlotillaNode
import FlotillaRuns
import FlotillaSimulation
import FlotillaValues
import FlotillaWorkflows

extension Scenario {
    /// Random programs under random edits, checked against a ledger of effects and messages.
    package static let deploys = Scenario(
        name: "deploys",
        summary:
            "random programs whose code is edited, run side by side and rolled back: a run continues correctly or "
            + "pauses, and no message is lost unreported",
        nodeCounts: [1, 3], rates: FaultRates([:]),
        limits: SimulationLimits(virtualTime: .seconds(1_200), steps: 50_000_000)
    ) { run in
        try await withCluster(in: run.world) { cluster in try await DeployPlay(run, cluster).play() }
    }
}

/// Each round deploys one edit, rolls it back and deploys it again. Touched on the simulation's thread only.
private final class DeployPlay: @unchecked Sendable {
    // Unchecked: see above.
    private let run: ScenarioRun
    private let cluster: SimulatedCluster
    private let mail = MessageLedger()
    private var ledger: DeployLedger
    private var round = 0
    /// The open runs, with the number of their acknowledged signals.
    private var open: [(id: String, signals: Int)] = []
    private var runCount = 0

    init(_ run: ScenarioRun, _ cluster: SimulatedCluster) {
        (self.run, self.cluster, ledger) = (run, cluster, Self.newLedger(run))
    }

    private static func newLedger(_ run: ScenarioRun) -> DeployLedger {
        DeployLedger(ProgramEdit(seed: run.world.nextSeed()), isStrict: run.world.random(below: 2) == 0) {
            run.world.now
        }
    }

    private func below(_ bound: Int) -> Int { Int(run.world.random(below: UInt64(bound))) }

    private func workflow(_ version: Int) -> Workflow<NoInput, Int> {
        Workflow("deployed \(round)", version: 1) { [ledger] (_: NoInput, context: WorkflowContext) in
            try await DeployedExecution(context, ledger, version: version).run(ledger.edit.versions[version])
        }
    }

    private func code(_ version: Int) -> [any RegisterableWorkflow] {
        let program = workflow(version)
        return [ledger.isStrict ? program.strict() : program.definition, DeployedExecution.child(ledger)]
            + mail.workflows
    }

    func play() async throws {
        let restsAfter = Duration.milliseconds(below(300) + 10)
        cluster.configure = { configuration in
            configuration.limits.restsAfter = restsAfter
            configuration.limits.stepsInMemory = 1
            configuration.groups.snapshotThreshold = 100
        }
        for _ in 0..<run.nodeCount { cluster.addNode(workflows: code(0)) }
        try await cluster.untilFormed()
        let end = run.world.now.advanced(by: run.load)
        while true {
            try await playRound()
            guard run.world.now < end else { break }
            (round, ledger) = (round + 1, Self.newLedger(run))
            for node in cluster.nodes { try await restart(node, version: 0) }
        }
        try await mail.check(cluster)
    }

    private func playRound() async throws {
        run.log(
            "round \(round) is \(ledger.isStrict ? "strict" : "not strict"): \(ledger.edit.kind), \(ledger.edit.versions)"
        )
        try await work(starting: 8)
        do {
            try await cluster.node(1).checkDeploy(of: code(0))
        } catch let check as DeployCheck {
            try await fail(check.findings[0].id, "the check of unchanged code says: \(check)")
        }
        for node in cluster.nodes {
            try await restart(node, version: 1)
            try await work(starting: 2)
        }
        // A paused run needs the version under which it last made progress.
        for version in [0, 1] {
            for node in cluster.nodes { try await restart(node, version: version) }
            try await finishRuns()
        }
        // After an unprovable change, a step may have used another's result. No version fits such a history.
        for (id, _) in open where ledger.isAmbiguous(id) {
            _ = try await cluster.ask { try await $0.resumeAccepting(id) }
        }
        try await finishRuns()
        if let stuck = open.first { try await fail(stuck.id, "it is paused under both versions") }
    }

    private func restart(_ node: Int, version: Int) async throws {
        if below(3) == 0 { await cluster.stop(node) } else { cluster.crash(node, dropUnsynced: below(2) == 0) }
        cluster.restart(node, workflows: code(version))
        try await cluster.untilFormed()
    }

    /// Starts runs one after another, so that a deploy finds them at different lines.
    private func work(starting count: Int) async throws {
        for _ in 0..<count {
            runCount += 1
            open.append(("run-\(runCount)", 0))
            try await cluster.submit(workflow(0), id: "run-\(runCount)")
            try await signal(below(open.count))
            for _ in 0..<2 {
                try await mail.send(cluster, kind: below(2))
                try await run.world.sleep(for: .microseconds(below(150_000)))
            }
        }
    }

    private func signal(_ number: Int) async throws {
        do {
            try await cluster.signal(open[number].id, DeployedExecution.signal, 1)
            open[number].signals += 1
        } catch let error as WorkflowError where [.wrongState, .alreadyCompleted].contains(error.code) {
            run.log("'\(open[number].id)' refuses: \(error)")
        }
    }

    /// Resumes all runs, and waits until each has finished or is paused again.
    private func finishRuns() async throws {
        for (id, _) in open where try await describe(id).info.status == .paused {
            try await cluster.control(id, .resume)
        }
        let deadline = run.world.now.advanced(by: .seconds(120))
        var number = 0
        while number < open.count {
            let (id, signals) = open[number]
            let known = try await describe(id)
            if known.info.status.isFinished {
                try await checkEnd(known, signals: signals)
                open.remove(at: number)
            } else if known.info.status == .paused {
                if !ledger.hasSeenChangedCode(id) { try await fail(id, "unchanged code paused it") }
                number += 1
            } else {
                if run.world.now > deadline { try await fail(id, "it waits for \(known.waits)") }
                if known.waits.contains(where: { $0.name == DeployedExecution.signal.name }) {
                    try await signal(number)
                }
                try await run.world.sleep(for: .milliseconds(100))
            }
        }
    }

    private func describe(_ id: String) async throws -> WorkflowDescription {
        if let (id, text) = ledger.failure { try await fail(id, text) }
        return try await cluster.ask { try await $0.describe(id) }
    }

    private func checkEnd(_ known: WorkflowDescription, signals: Int) async throws {
        guard let output = known.output else {
            if ledger.edit.kind != .addBug { try await fail(known.info.workflowID, "it is \(known.info.status)") }
            return
        }
        ledger.noteCompletion(of: known.info.workflowID)
        if let (id, text) = ledger.failure { try await fail(id, text) }
        let lost = signals - (Int(String(decoding: output, as: UTF8.self)) ?? 0)
        let isReported = known.warnings?.contains { $0.contains("without receiving \(lost) of") } == true
        if lost != 0, !isReported { try await fail(known.info.workflowID, "\(lost) signals were lost unreported") }
    }

    /// Throws, and logs the run's history.
    private func fail(_ id: String, _ text: String) async throws {
        let history = try await cluster.ask { try await $0.wholeHistory(of: id) }
        let events = history.events.map { "\($0.kind) \($0.name)#\($0.occurrence)" }
        throw ScenarioFailure(
            "'\(id)': \(text). The edit is \(ledger.edit.kind)\(ledger.isStrict ? ", strict" : ""): "
                + "\(ledger.edit.versions). The history is \(events); \(history.info.reason ?? "")")
    }
}
