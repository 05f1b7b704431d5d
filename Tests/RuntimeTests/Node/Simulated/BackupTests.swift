import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaServices
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// What a backup holds, and what happens to one that is incomplete. The scenario `backups` adds load and faults.
@Suite struct BackupTests {
    private static let add = ObjectMethod<Int, Int>("add")
    private static let counter = DurableObject("counter", version: 1, initial: 0).on(add) {
        (sum: inout Int, amount: Int) in
        sum += amount
        return sum
    }
    private static let approval = Workflow<Int, Int>("approval", version: 1) { size, context in
        let answer = try await context.awakeable("answer", as: Int.self)
        try await context.checkpoint("token", answer.token)
        let text = try await context.step("large") { _ in noise(size) }
        return try await answer.value() + text.utf8.count
    }
    private static let large = Workflow<Int, String>("large", version: 1) { size, _ in noise(size) }
    private static let workflows: [any RegisterableWorkflow] = [counter, approval, large]

    /// Text that compresses badly.
    private static func noise(_ size: Int) -> String {
        var random = SeededGenerator(seed: UInt64(size))
        return String(decoding: (0..<size).map { _ in UInt8(97 + random.next() % 26) }, as: UTF8.self)
    }

    private static func backUp(_ node: Node) async throws -> [UInt8] {
        var bytes: [UInt8] = []
        try await node.backUp { bytes += $0 }
        return bytes
    }

    private func read(_ bytes: [UInt8]) throws -> BackupContents {
        var rest: [UInt8]? = bytes
        return try BackupContents { rest.take() ?? [] }
    }

    private func smallBackup() async throws -> [UInt8] {
        try await withSimulation(seed: 1, nodes: 1, workflows: Self.workflows) { simulation in
            _ = try await simulation.submit(Self.approval, id: "a", input: 10)
            await simulation.advance(by: .seconds(1))
            return try await Self.backUp(simulation.node(1))
        }.value
    }

    @Test("fourteen nodes restore to one and grow to three, with objects, schedules, tokens, services and the policy")
    func contents() async throws {
        let numbers = Lock<[UInt64]>([])
        let service = FleetService("api", version: 1) { service in
            numbers.withLock { $0.append(service.number) }
            await service.ready(at: nil)
            try await service.clock.sleep(for: .seconds(1_000_000))
        }
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.limits.endedBytesInMemory = 0 }
        let (backup, generated, token) = try await withSimulation(
            seed: 1, nodes: 0, workflows: [], configure: configure
        ) { simulation in
            for _ in 1...14 { simulation.addNode(workflows: Self.workflows, services: [service]) }
            let node = try simulation.node(1)
            try await simulation.wait(until: "there are two tiers") {
                try await node.running().directory.state.mode == .twoTier
            }
            _ = try await node.call(Self.counter, "visits", Self.add, 5)
            try await node.createSchedule("nightly", Schedule("large", everySeconds: 3_600, input: 1))
            _ = try await node.services.apply(["services": ["api": ["version": 1]]])
            let token = try await node.createToken(.writer, name: "ci", queues: [], lifetime: nil).token
            try await simulation.setPolicy(on: 1) { $0.idleTimeToLive = .seconds(77) }
            let generated = try await node.startWorkflow(
                WorkflowStart("approval", version: 1, input: Array("700000".utf8)), id: nil, namespace: "default"
            ).info.workflowID
            _ = try await node.start(Self.large, id: "archived", input: 900_000).result()
            await simulation.advance(by: .seconds(5))
            return (try await Self.backUp(simulation.node(14)), generated, token)
        }.value
        let manifest = try read(backup).manifest
        #expect(manifest.nodeCount == 14 && manifest.runCount == 4)
        let former = numbers.withLock { exchange(&$0, with: []) }

        try await withSimulation(seed: 2, nodes: 0, workflows: [], configure: configure) { simulation in
            try await simulation.restore(backup)
            for _ in 1...3 { simulation.addNode(workflows: Self.workflows, services: [service]) }
            try await simulation.untilFormed()
            await simulation.advance(by: .seconds(5))
            let node = try simulation.node(3)
            #expect(try await node.holdStatus() == HoldStatus(isHeld: true) && numbers.withLock { $0.isEmpty })
            #expect(try await node.status().nodes.map(\.id) == [1, 2, 3])
            #expect(try await node.state(of: Self.counter, "visits") == 5)
            #expect(try await node.schedules().map(\.name) == ["nightly"])
            #expect(try await node.tokens().map(\.hash) == [token.hash])
            #expect(try await node.policy().idleTimeToLive == .seconds(77))
            #expect(try await node.result(of: "archived", as: String.self) == Self.noise(900_000))

            try await node.resumeFleet()
            #expect(try await node.call(Self.counter, "visits", Self.add, 1) == 6)
            let issued = try await node.checkpoints("token", of: generated).checkpoints[0].value
            try await node.resolve(JSONCoding.decode(String.self, from: issued), 1)
            #expect(try await node.result(of: generated, as: Int.self) == 700_001)
            try await simulation.wait(until: "the service runs") { numbers.withLock { !$0.isEmpty } }
            #expect(numbers.withLock { $0[0] } > former[0] + 1 << 40)
        }
    }

    @Test("a backup that is cut off anywhere is refused as truncated")
    func truncated() async throws {
        let backup = try await smallBackup()
        #expect(try read(backup).openRunCount == 1)
        for count in backup.indices {
            #expect(throws: BackupError.truncated(bytes: count)) { try read(Array(backup.prefix(count))) }
        }
    }

    @Test("a backup with any byte changed, or with data after its end, is refused and never called truncated")
    func corrupted() async throws {
        let backup = try await smallBackup()
        for place in backup.indices {
            var changed = backup
            changed[place] ^= 1 << (place % 8)
            let text = #expect(throws: BackupError.self) { try read(changed) }?.description ?? ""
            #expect(text.contains(place < 8 ? "not a Flotilla backup" : "corrupted"), "byte \(place)")
        }
        #expect(throws: BackupError.damaged("other data follows its end at byte \(backup.count)")) {
            try read(backup + [0])
        }
    }

    /// The same backup with some records left out, and with valid checksums.
    private func rewritten(_ backup: [UInt8], without isDropped: (BackupRecord) -> Bool) throws -> [UInt8] {
        var (reader, writer) = (BackupReader(), BackupWriter())
        return writer.encode(try reader.read(backup).filter { !isDropped($0) })
    }

    @Test("a backup with valid checksums is refused as incomplete if it lacks runs, a cluster or the management state")
    func incomplete() async throws {
        let backup = try await smallBackup()
        #expect(throws: BackupError.incomplete("it holds 0 runs, but the fleet had 1")) {
            try read(rewritten(backup) { $0.kind == .state })
        }
        #expect(throws: BackupError.incomplete("it has no management state")) {
            try read(rewritten(backup) { $0.kind != .manifest && $0.kind != .end })
        }
        #expect(try read(rewritten(backup) { $0.kind == .history }).incompleteRuns == ["a"])

        let empty = try await withSimulation(seed: 1, nodes: 1, workflows: []) { try await Self.backUp($0.node(1)) }
            .value
        #expect(try read(empty).runCount == 0)
        let error = #expect(throws: BackupError.self) { try read(rewritten(empty) { $0.kind == .state }) }
        #expect(error?.description.contains("lacks the state of cluster") == true)
    }

    @Test("a backup that lacks any one record of a checkpoint or of archived steps names the run")
    func missingRecord() async throws {
        let loop = Workflow<Int, Int>("loop", version: 1) { count, context in
            for number in 0..<count {
                _ = try await context.step("again") { _ in number }
                if number < 3 { try await context.checkpoint("progress", number) }
            }
            return count
        }
        let backup = try await withSimulation(seed: 1, nodes: 1, workflows: [loop]) { simulation in
            _ = try await simulation.node(1).start(loop, id: "a", input: 700).result()
            return try await Self.backUp(simulation.node(1))
        }.value
        var reader = BackupReader()
        let records = try reader.read(backup)
        let place = try #require(records.firstIndex { $0.kind == .history })
        var (fields, changes) = (ProtobufReader(try records[place].bytes()), [CheckpointChange]())
        while try fields.next() != nil {
            var inner = try fields.message()
            changes.append(try CheckpointChange(from: &inner))
        }
        try #require(changes.count > 10)
        #expect(try read(backup).incompleteRuns == [])
        for dropped in Array(changes.indices.prefix(2)) + changes.indices.suffix(5) {
            var (writer, kept, changed) = (BackupWriter(), ProtobufWriter(), records)
            for index in changes.indices where index != dropped { kept.bytes(1, changes[index].encoded) }
            changed[place] = BackupRecord(.history, group: records[place].group, kept.bytes)
            #expect(try read(writer.encode(changed)).incompleteRuns == ["a"], "record \(dropped)")
        }
    }

    @Test("a node confirms only the groups that it has captured, and only once")
    func confirmation() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            try await simulation.untilFormed()
            let services = try await simulation.node(1).running()
            var confirmed = 0
            for node in [1, 2, 3].map({ NodeID($0) }) {
                let led = try await services.ask(CaptureGroups(capture: 5), of: node).groups.map(\.group)
                await #expect(throws: WorkflowError.self) {
                    try await services.ask(CaptureGroups(capture: 5), of: node)
                }
                await #expect(throws: WorkflowError.self) {
                    try await services.ask(ConfirmCapture(capture: 5, groups: led + [GroupID(999)]), of: node)
                }
                #expect(try await services.ask(ConfirmCapture(capture: 5, groups: led), of: node))
                await #expect(throws: WorkflowError.self) {
                    try await services.ask(ConfirmCapture(capture: 5, groups: led), of: node)
                }
                confirmed += led.count
            }
            #expect(confirmed == 2)
        }
    }

    @Test("a backup gets no end if a leader sends less than it has announced")
    func skippedState() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            _ = try await simulation.submit(Self.approval, id: "a", input: 10)
            let services = try await simulation.node(2).running()
            let id = try await services.beginBackup().id
            try await services.backups.with(id) { $0.sections.removeAll { $0.kind == .state } }
            var reader = BackupReader()
            let error = await #expect(throws: WorkflowError.self) {
                for number in 0..<10 {
                    _ = try reader.read(await services.ask(ReadBackup(backup: id, part: number), of: NodeID(2)).bytes)
                }
            }
            #expect(error?.message.contains("the backup is incomplete") == true && !reader.isAtEnd)
        }
    }

    @Test("a backup fails by the run's name if a leader has lost history, although its bytes can be restored")
    func lostHistory() async throws {
        let backup = try rewritten(await smallBackup()) { $0.kind == .history }
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            try await simulation.restore(backup)
            simulation.addNode(workflows: Self.workflows)
            await simulation.advance(by: .seconds(3))
            var bytes: [UInt8] = []
            let error = await #expect(throws: WorkflowError.self) {
                try await simulation.node(1).backUp { bytes += $0 }
            }
            #expect(error?.message.contains("lacks some history of the run \"a\"") == true)
            #expect(try read(bytes).incompleteRuns == ["a"])
        }
    }

    @Test("a restored run that lacks history is paused with the reason, and other runs continue")
    func runWithoutHistory() async throws {
        let counting = Workflow<Int, Int>("counting", version: 1) { count, context in
            for number in 0..<count { try await context.checkpoint("progress", number) }
            try await context.sleep(for: .seconds(5))
            return count
        }
        let whole = try await withSimulation(seed: 1, nodes: 1, workflows: [counting]) { simulation in
            _ = try await simulation.submit(counting, id: "a", input: 3)
            await simulation.advance(by: .seconds(1))
            return try await Self.backUp(simulation.node(1))
        }.value
        let backup = try rewritten(whole) { $0.kind == .history }
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            try await simulation.restore(backup)
            simulation.addNode(workflows: [counting])
            await simulation.advance(by: .seconds(3))
            let node = try simulation.node(1)
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(10))
            #expect(try await node.describe("a").info.status == .paused)
            #expect(try await "\(node.describe("a"))".contains("history is missing"))
            _ = try await node.start(counting, id: "b", input: 2)
            #expect(try await node.result(of: "b", as: Int.self, timeout: .seconds(30)) == 2)
        }
    }

    @Test("no node starts on a restore that lost power at any write, and a finished one has everything")
    func interruptedRestore() async throws {
        let backup = try await smallBackup()
        for changes in 1... {
            let isFinished = try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
                simulation.world.disk(of: NodeID(1)).losePower(afterChanges: changes, .anyKept)
                let isFinished = (try? await simulation.restore(backup)) != nil
                simulation.world.disk(of: NodeID(1)).losePower(afterChanges: nil)
                simulation.addNode(workflows: Self.workflows)
                await simulation.advance(by: .seconds(3))
                if let error = simulation.takeFailure(of: 1) {
                    #expect(!isFinished && "\(error)".contains("interrupted"), "after \(changes) changes: \(error)")
                } else {
                    // Before its first durable write, the directory is simply empty.
                    let (node, hasRun) = (try simulation.node(1), try await simulation.node(1).count().total == 1)
                    #expect(try await node.holdStatus().isHeld == hasRun && (hasRun || changes < 10))
                }
                return isFinished
            }.value
            if isFinished { break }
        }
    }

    @Test("a backup fails by name if a leader dies before its part is read, and the next one succeeds")
    func leaderDies() async throws {
        try await withSimulations(seeds: 2, workflows: Self.workflows) { simulation in
            _ = try await simulation.submit(Self.approval, id: "a", input: 10)
            let leader = Int(try #require(try await simulation.node(1).status().groups.last?.leader))
            let other = try simulation.node(leader % 3 + 1)
            let error = await #expect(throws: WorkflowError.self) {
                try await other.backUp { _ in if simulation.runningNodes.contains(leader) { simulation.crash(leader) } }
            }
            #expect(error?.message == "node \(leader) holds a part of the backup, and is unreachable")
            #expect(try read(await Self.backUp(other)).runCount == 1)
        }
    }

    @Test("a cancelled backup releases what it captured, so that cancellations do not block the next one")
    func cancellation() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            _ = try await simulation.submit(Self.approval, id: "a", input: 10)
            let node = try simulation.node(1)
            for _ in 0..<12 {
                await withTaskGroup { group in
                    group.addTask {
                        await #expect(throws: CancellationError.self) {
                            try await node.backUp { _ in
                                withUnsafeCurrentTask { $0?.cancel() }
                                try Task.checkCancellation()
                            }
                        }
                    }
                }
            }
            #expect(try read(await Self.backUp(node)).runCount == 1)
        }
    }

    @Test("any node serves the parts in order, repeats the latest, and releases a backup that nobody reads")
    func parts() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            let id = try await simulation.node(1).beginBackup().id
            let first = try await simulation.node(2).backupPart(0, of: id)
            #expect(try await simulation.node(3).backupPart(0, of: id) == first)
            let skipped = await #expect(throws: WorkflowError.self) {
                try await simulation.node(3).backupPart(2, of: id)
            }
            #expect(skipped?.code == .conflict)
            await simulation.advance(by: BackupSource.idleLimit + .seconds(1))
            let late = await #expect(throws: WorkflowError.self) { try await simulation.node(3).backupPart(1, of: id) }
            #expect(late?.code == .notFound)
        }
    }

    @Test("backups whose clients have died do not keep a new one from being made")
    func abandoned() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            let node = try simulation.node(1)
            let first = try await node.beginBackup().id
            for _ in 2...8 { _ = try await node.beginBackup() }
            let id = try await node.beginBackup().id
            for number in 0...1 { _ = try await node.backupPart(number, of: id) }
            let replaced = await #expect(throws: WorkflowError.self) {
                for number in 0...1 { _ = try await node.backupPart(number, of: first) }
            }
            #expect(replaced?.code == .notFound)
        }
    }

    @Test("a backup holds a run that is pruned before its history is read")
    func prunedMeanwhile() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            let node = try simulation.node(1)
            _ = try await node.start(Self.approval, id: "a", input: 10)
            await simulation.advance(by: .seconds(1))
            _ = try await node.control("a", .terminate)
            var bytes: [UInt8] = []
            try await node.backUp { part in
                if bytes.isEmpty { try await node.prune("a") }
                bytes += part
            }
            let contents = try read(bytes)
            #expect(contents.runCount == 1 && contents.incompleteRuns.isEmpty)
        }
    }
}
