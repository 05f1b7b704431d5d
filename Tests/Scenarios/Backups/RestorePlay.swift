import Flotilla
import FlotillaIO
import FlotillaSimulation

/// The fleet that is restored from a backup, and what must hold in it.
struct RestorePlay: Sendable {
    private static let limit: Duration = .seconds(120)

    private let run: ScenarioRun
    private let cluster: SimulatedCluster
    private let nodes: WorkflowNodes
    private let backup: TakenBackup
    private let steps = StepLog()

    init(_ run: ScenarioRun, _ cluster: SimulatedCluster, _ backup: TakenBackup) {
        (self.run, self.cluster, nodes, self.backup) = (run, cluster, WorkflowNodes(cluster), backup)
    }

    func play() async throws {
        try await cluster.restore(backup.bytes)
        let sizes = [1, 1, 3, 3, 4, 11].filter { $0 != run.nodeCount }
        for _ in 0..<sizes[Int(run.world.random(below: UInt64(sizes.count)))] {
            cluster.addNode(workflows: Families(steps).all + [Journals(steps).workflow])
        }
        try await nodes.untilReady()
        await cluster.advance(by: .seconds(3))
        guard steps.tokens.isEmpty else { throw ScenarioFailure("a step ran while the fleet was on hold") }
        try await nodes.insisting("the fleet has resumed", within: Self.limit) { try await $0.resumeFleet() }
        try await checkParents()
        try await checkJournals()
        try await checkTallies()
        try steps.check()
        if let lowest = steps.tokens.min(), lowest <= backup.highestToken {
            throw ScenarioFailure("fencing token \(lowest) is not above the former fleet's \(backup.highestToken)")
        }
    }

    private func result<Value: Decodable & Sendable>(of id: String, as type: Value.Type) async throws -> Value {
        try await nodes.insisting("'\(id)' has completed", within: Self.limit) {
            try await $0.result(of: id, as: type, timeout: .seconds(10))
        }
    }

    private func has(_ id: String) async throws -> Bool {
        try await nodes.insisting("'\(id)' is looked up", within: Self.limit) { node in
            do {
                _ = try await node.describe(id)
                return true
            } catch let error as WorkflowError where error.code == .notFound {
                return false
            }
        }
    }

    /// The parents that the backup holds, which may be more than were acknowledged.
    private func restoredParents() async throws -> Set<Int> {
        var found = backup.acknowledged.parents
        for number in backup.started.subtracting(found).sorted() where try await has(Families.id(of: number)) {
            found.insert(number)
        }
        return found
    }

    private func checkParents() async throws {
        for number in try await restoredParents().sorted() {
            let result = try await result(of: Families.id(of: number), as: Int.self)
            guard result == Families.result(of: number) else {
                throw ScenarioFailure("parent \(number) came to \(result)")
            }
        }
    }

    private func checkJournals() async throws {
        for number in backup.acknowledged.journals.sorted() {
            let (id, sums) = (Journals.id(of: number), Journals.sums(of: number))
            try await nodes.insisting("'\(id)' is signaled", within: Self.limit) {
                try await $0.signal(id, Journals.close, 1, from: ("the scenario", 1))
            }
            let result = try await result(of: id, as: Int.self)
            let history = try await nodes.insisting("the history of '\(id)' is read", within: Self.limit) {
                try await $0.checkpoints("sum", of: id).checkpoints.map {
                    Int(String(decoding: $0.value, as: UTF8.self))
                }
            }
            guard result - 1 == sums.last, history == sums else {
                throw ScenarioFailure("'\(id)' came to \(result), with the checkpoints \(history)")
            }
            guard backup.acknowledged.written.contains(number) else { continue }
            for entry in 1...Journals.entryCount where steps.hasRun("\(id)#\(entry)") {
                throw ScenarioFailure("step \(entry) of '\(id)' was recorded before the backup, and ran again")
            }
        }
    }

    /// A signal from a parent that the backup lacks would be an effect without its cause.
    private func checkTallies() async throws {
        let parents = try await restoredParents()
        for number in 0..<Families.tallyCount {
            let id = Families.tallyID(number)
            try await nodes.insisting("'\(id)' is signaled", within: Self.limit) {
                try await $0.signal(id, Families.heard, Families.enough, from: ("the scenario", 1))
            }
            try Families.check(
                tally: number, heard: try await result(of: id, as: [Int].self), started: parents, ended: parents)
        }
    }
}
