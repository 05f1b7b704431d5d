import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Checkpoints and streams that keep only their last values.
@Suite(.timeLimit(.minutes(5))) struct KeptValuesTests {
    private static let go = WorkflowSignal<Int>("go")

    @Sendable private static func configure(_ configuration: inout NodeConfiguration) {
        configuration.limits.keptValues = 3
        configuration.limits.runCacheBytes = 0
        configuration.limits.restsAfter = .milliseconds(100)
        configuration.groups.snapshotThreshold = 10
        configuration.groups.entriesKeptBehindSnapshot = 1
    }

    private func values(_ node: Node, of id: String = "a", after: String? = nil) async throws -> [Int] {
        try await node.stream(of: id, as: Int.self, after: after).reduce(into: []) { $0.append($1.value) }
    }

    @Test("racing branches replay in their order after their values were dropped, also on a new member")
    func order() async throws {
        let workflow = Workflow("racing", version: 1) { (_: Int, context: WorkflowContext) async throws -> Bool in
            let order = Lock<[Int]>([])
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    for value in 0..<20 {
                        try await context.checkpoint("seen", value)
                        try await context.emit(value, keepLast: 2)
                        order.withLock { $0.append(value) }
                    }
                }
                for value in 100..<130 {
                    let result = try await context.step("other") { _ in value }
                    order.withLock { $0.append(result) }
                }
                try await group.waitForAll()
            }
            let first = try await context.step("order") { _ in order.withLock { $0 } }
            _ = try await context.receive(Self.go)
            return first == order.withLock { $0 }
        }
        for seed in Simulation.seeds(3) {
            try await withSimulation(seed: seed, workflows: [workflow], configure: Self.configure) { simulation in
                try await simulation.submit(workflow, id: "a", input: 0)
                await simulation.advance(by: .seconds(5))
                for number in simulation.nodes { simulation.crash(number, dropUnsynced: true) }
                for number in simulation.nodes { simulation.restart(number) }
                simulation.addNode(workflows: [workflow])
                await simulation.advance(by: .seconds(20))
                try await simulation.signal("a", Self.go, 1)
                #expect(try await simulation.result(of: "a", as: Bool.self))
                try await simulation.untilConverged()
                for node in try simulation.nodes.map(simulation.node) {
                    #expect(try await node.checkpoints("seen", of: "a").checkpoints.map(\.number) == [17, 18, 19])
                    #expect(try await values(node) == [18, 19])
                    let events = try await node.wholeHistory(of: "a").events
                    #expect(events.count { $0.value == PayloadCoding.droppedValue } == 17 + 18)
                }
            }
        }
    }

    @Test("a checkpoint that is written during a drain keeps no extra value")
    func draining() async throws {
        let hasDrained = Lock(false)
        let workflow = Workflow("draining", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
            try await context.checkpoint("seen", 0, keepLast: 1)
            try await context.step("commit") { _ in }
            if !hasDrained.withLock({ exchange(&$0, with: true) }) { context.execution.drain() }
            try await context.checkpoint("seen", 1, keepLast: 1)
            return 0
        }
        try await withSimulation(seed: 1, workflows: [workflow], configure: Self.configure) { simulation in
            try await simulation.submit(workflow, id: "a", input: 0)
            _ = try await simulation.result(of: "a", as: Int.self)
            #expect(try await simulation.node(1).checkpoints("seen", of: "a").checkpoints.map(\.number) == [1])
        }
    }

    @Test("a lagging member drops the values that it had before it fell behind")
    func lagging() async throws {
        let workflow = Workflow("pausing", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
            for value in 0..<40 {
                if value == 3 { _ = try await context.receive(Self.go) }
                try await context.emit(try await context.step("next") { _ in value })
            }
            return 0
        }
        try await withSimulation(seed: 1, workflows: [workflow], configure: Self.configure) { simulation in
            try await simulation.submit(workflow, id: "a", input: 0)
            await simulation.advance(by: .seconds(2))
            simulation.partition([3], from: [1, 2])
            await simulation.advance(by: .seconds(10))
            try await simulation.node(1).signal("a", Self.go, 1)
            await simulation.advance(by: .seconds(10))
            simulation.heal()
            try await simulation.untilConverged()
            let events = try await simulation.node(3).wholeHistory(of: "a").events
            #expect(events.count { $0.value == PayloadCoding.droppedValue } == 37)
        }
    }

    @Test("a function that reads its checkpoint gets the original values in a replay")
    func reading() async throws {
        let draws = Lock(0)
        let workflow = Workflow("reading", version: 1) { (_: Int, context: WorkflowContext) async throws -> [Int?] in
            var read: [Int?] = []
            for _ in 0..<5 {
                try await context.checkpoint("drawn", draws.withLock { exchange(&$0, with: $0 + 1) }, keepLast: 1)
                read.append(try await context.checkpoint("drawn", as: Int.self))
            }
            try await context.checkpoint("shared", draws.withLock { $0 })
            try await context.step("more") { _ in for _ in 0..<5 { try await context.checkpoint("shared", -1) } }
            read.append(try await context.checkpoint("shared", as: Int.self))
            try await context.sleep(for: .seconds(5))
            return read
        }
        try await withSimulation(seed: 1, workflows: [workflow], configure: Self.configure) { simulation in
            try await simulation.submit(workflow, id: "a", input: 0)
            #expect(try await simulation.result(of: "a", as: [Int?].self) == [0, 1, 2, 3, 4, 5])
            #expect(draws.withLock { $0 } > 5)
        }
    }

    @Test("a new reader begins after the last gap, and one that has fallen behind gets an error")
    func gaps() async throws {
        let workflow = Workflow("emitting", version: 1) { (round: Int, context: WorkflowContext) async throws -> Int in
            for value in 0..<(round == 1 ? 5 : 1) { try await context.emit(round * 10 + value) }
            if round < 2 { try await context.continueAsNew(round + 1) }
            return 0
        }
        try await withSimulation(seed: 1, workflows: [workflow], configure: Self.configure) { simulation in
            try await simulation.submit(workflow, id: "a", input: 0)
            _ = try await simulation.result(of: "a", as: Int.self)
            let (node, lastDropped) = (try simulation.node(2), StreamPosition(execution: 2, number: 1).text)
            for after in [nil, lastDropped] { #expect(try await values(node, after: after) == [12, 13, 14, 20]) }
            let error = await #expect(throws: WorkflowError.self) {
                try await values(node, after: StreamPosition(execution: 1, number: 0).text)
            }
            #expect(error?.code == .invalidPage && error?.message.hasSuffix("after '1.0~'") == true)
            #expect(try await values(node, after: "1.0~") == [12, 13, 14, 20])
            #expect(try await values(node, after: "~") == [0, 12, 13, 14, 20])
        }
    }

    @Test("a reader that waits for the first value gets an error if that value is dropped before it is read")
    func firstValue() async throws {
        let workflow = Workflow("bursting", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
            try await context.sleep(for: .seconds(3))
            // The emits wait for this write, and are then committed together.
            try await context.checkpoint("other", 0)
            for value in 0..<10 { try await context.emit(value) }
            return 0
        }
        try await withSimulation(seed: 1, workflows: [workflow], configure: Self.configure) { simulation in
            try await simulation.submit(workflow, id: "a", input: 0)
            let error = await #expect(throws: WorkflowError.self) { try await values(simulation.node(2)) }
            #expect(error?.message.hasSuffix("read after '~'") == true)
        }
    }

    @Test("a step of a fork fails if it reads a value that the source has dropped")
    func fork() async throws {
        let workflow = Workflow("counting", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
            var count = 0
            for _ in 0..<8 {
                count = try await context.step("add") { _ in
                    let next = try await (context.checkpoint("count", as: Int.self) ?? 0) + 1
                    try await context.checkpoint("count", next)
                    return next
                }
            }
            return count
        }
        try await withSimulation(seed: 1, workflows: [workflow], configure: Self.configure) { simulation in
            try await simulation.submit(workflow, id: "a", input: 0)
            #expect(try await simulation.result(of: "a", as: Int.self) == 8)
            _ = try await simulation.node(1).fork("a", from: "add", occurrence: 7, id: "late")
            #expect(try await simulation.result(of: "late", as: Int.self) == 8)
            _ = try await simulation.node(1).fork("a", from: "add", occurrence: 2, id: "early")
            let error = await #expect(throws: (any Error).self) {
                try await simulation.result(of: "early", as: Int.self)
            }
            #expect(String(describing: error).contains("was dropped before the fork"))
        }
    }

    @Test("a fork gets the last values of checkpoints whose whole history does not fit")
    func largeFork() async throws {
        let workflow = Workflow("large", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
            @Sendable func write(_ key: String, _ numbers: Range<Int>) async throws {
                for number in numbers {
                    try await context.checkpoint(key, String(repeating: "x", count: 900_000 + number))
                }
            }
            try await context.step("first") { _ in
                try await write("a", 0..<8)
                try await write("b", 0..<2)
            }
            return try await context.step("second") { _ in
                var total = 0
                for key in ["a", "b"] { total += try await context.checkpoint(key, as: String.self)?.utf8.count ?? 0 }
                try await write("b", 2..<11)
                return total
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [workflow]) { simulation in
            #expect(try await simulation.submit(workflow, id: "a", input: 0).result() == 1_800_008)
            _ = try await simulation.node(1).fork("a", from: "second", occurrence: 0, id: "fork")
            #expect(try await simulation.result(of: "fork", as: Int.self) == 1_800_008)
        }
    }

    @Test(
        "a fork starts without a checkpoint that does not fit, and only a read of the lost value fails",
        arguments: ["other", "lost", "replaced by the function", "replaced by the step"])
    func omittedFromFork(mode: String) async throws {
        let workflow = Workflow("large", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
            try await context.checkpoint("k8", "old")
            try await context.step("first") { _ in
                for number in 0..<9 {
                    try await context.checkpoint("k\(number)", String(repeating: "x", count: 900_000))
                }
                try await context.checkpoint("k9", "other")
            }
            if mode == "replaced by the function" { try await context.checkpoint("k8", "newer") }
            return try await context.step("second") { _ in
                if mode == "replaced by the step" { try await context.checkpoint("k8", "newer") }
                return try await context.checkpoint(mode == "other" ? "k9" : "k8", as: String.self)?.utf8.count ?? 0
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [workflow]) { simulation in
            _ = try await simulation.submit(workflow, id: "a", input: 0).result()
            _ = try await simulation.node(1).fork("a", from: "second", occurrence: 0, id: "fork")
            #expect(try await simulation.node(1).describe("fork").warnings?.contains { $0.contains("'k8'") } == true)
            if mode == "lost" {
                let error = await #expect(throws: (any Error).self) {
                    try await simulation.result(of: "fork", as: Int.self)
                }
                #expect(String(describing: error).contains("was too large for the fork"))
            } else {
                #expect(try await simulation.result(of: "fork", as: Int.self) == 5)
            }
        }
    }
}
