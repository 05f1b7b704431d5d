import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Code that ends the process of whoever runs it, under a supervisor that starts each process again.
@Suite("A run whose code traps is set aside") struct TrapTests {
    private static func trap(
        _ simulation: SimulatedCluster?, _ context: WorkflowContext, isSilent: Bool = false
    ) async throws {
        let node = Int(context.execution.environment.client.node.rawValue)
        if isSilent { simulation?.crash(node) } else { simulation?.trap(node) }
        // The process has ended; what is left of the task hears it here.
        try await context.sleep(for: .seconds(3_600))
    }

    private final class Place: @unchecked Sendable {
        // Unchecked: set before the first run begins.
        weak var simulation: SimulatedCluster?
    }

    /// Restarts what is down for half a second, until `isDone`.
    private static func supervise(
        _ simulation: SimulatedCluster, within limit: Duration, _ isDone: () async throws -> Bool
    ) async throws {
        let end = simulation.world.now.advanced(by: limit)
        while simulation.world.now < end {
            await simulation.advance(by: .milliseconds(500))
            for node in simulation.nodes where !simulation.runningNodes.contains(node) { simulation.restart(node) }
            if try await isDone() { return }
        }
        Issue.record("it took longer than \(limit)")
    }

    @Test("others go on within a minute, and it can be tried again, while none of them is paused")
    func poison() async throws {
        for seed in Simulation.seeds(10) {
            let place = Place()
            let bad = Workflow("bad", version: 1) { (isMended: Bool, context: WorkflowContext) async throws -> Int in
                let first = try await context.step("first") { _ in 1 }
                return try await context.step("sum") { _ in
                    if !isMended { try await Self.trap(place.simulation, context) }
                    return first + 1
                }
            }
            let good = Workflow("good", version: 1) { (number: Int, context: WorkflowContext) async throws -> Int in
                try await context.step("long") { step in try await step.clock.sleep(for: .seconds(20)) }
                return number
            }
            try await withSimulation(seed: seed, workflows: [bad, good]) { simulation in
                place.simulation = simulation
                for number in 0..<20 { try await simulation.submit(good, id: "good-\(number)", input: number) }
                try await simulation.submit(bad, id: "bad", input: false)
                try await Self.supervise(simulation, within: .seconds(60)) {
                    let bad = try? await simulation.node(1).describe("bad")
                    return bad?.info.status == .paused
                }
                let paused = try await simulation.ask { try await $0.describe("bad") }
                #expect((paused.info.reason ?? "").contains("in step 'sum'"), "\(paused.info.reason ?? "-")")
                #expect(try await simulation.ask { try await $0.count(WorkflowFilter(status: .paused)) }.total == 1)
                let warnings = try await simulation.ask { try await $0.status(withHashes: false).warnings }
                #expect(warnings.contains { $0.contains("'bad' is paused") }, "\(warnings)")
                for number in 0..<20 {
                    #expect(
                        try await simulation.result(of: "good-\(number)", as: Int.self, timeout: .seconds(60)) == number
                    )
                }
                _ = try await simulation.control("bad", .terminate)
            }
        }
    }

    @Test("what ends one process after the other without a word is found among those that are at work beside it")
    func silentPoison() async throws {
        for seed in Simulation.seeds(10) {
            let place = Place()
            let bad = Workflow("bad", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
                try await context.step("sum") { _ in
                    try await Self.trap(place.simulation, context, isSilent: true)
                    return 1
                }
            }
            let good = Workflow("good", version: 1) { (number: Int, context: WorkflowContext) async throws -> Int in
                try await context.step("long") { step in try await step.clock.sleep(for: .seconds(200)) }
                return number
            }
            try await withSimulation(seed: seed, workflows: [bad, good]) { simulation in
                place.simulation = simulation
                let others = Int(seed % 3) * 10
                for number in 0..<others { try await simulation.submit(good, id: "good-\(number)", input: number) }
                try await simulation.submit(bad, id: "bad", input: 0)
                try await Self.supervise(simulation, within: .seconds(180)) {
                    let bad = try? await simulation.node(1).describe("bad")
                    return bad?.info.status == .paused
                }
                let paused = try await simulation.ask { try await $0.describe("bad") }
                #expect((paused.info.reason ?? "").contains("died"), "\(paused.info.reason ?? "-")")
                #expect(try await simulation.ask { try await $0.count(WorkflowFilter(status: .paused)) }.total == 1)
                for number in 0..<others {
                    let result = try await simulation.result(
                        of: "good-\(number)", as: Int.self, timeout: .seconds(400))
                    #expect(result == number)
                }
                _ = try await simulation.control("bad", .terminate)
            }
        }
    }

    @Test("a kill from outside pauses nobody, however often it happens")
    func killed() async throws {
        let long = Workflow("long", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
            try await context.step("long") { step in try await step.clock.sleep(for: .seconds(100)) }
            return 1
        }
        for seed in Simulation.seeds(3) {
            try await withSimulation(seed: seed, workflows: [long]) { simulation in
                for number in 0..<50 { try await simulation.submit(long, id: "run-\(number)", input: 0) }
                for round in 0..<9 {
                    await simulation.advance(by: .seconds(3))
                    simulation.crash(round % 3 + 1)
                    await simulation.advance(by: .seconds(2))
                    simulation.restart(round % 3 + 1)
                }
                try await simulation.untilFormed()
                #expect(try await simulation.ask { try await $0.count(WorkflowFilter(status: .paused)) }.total == 0)
            }
        }
    }

    @Test("a query that ends a process is refused from then on, until somebody says that the code is mended")
    func query() async throws {
        let place = Place()
        let question = WorkflowQuery<Bool, Int>("question")
        let asked = Workflow("asked", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
            let node = Int(context.execution.environment.client.node.rawValue)
            context.answer(question) { traps in
                if traps { place.simulation?.trap(node) }
                return 7
            }
            return 1
        }
        try await withSimulation(seed: 5, workflows: [asked]) { simulation in
            place.simulation = simulation
            #expect(try await simulation.submit(asked, id: "a", input: 0).result() == 1)
            #expect(try await simulation.node(2).query("a", question, false) == 7)
            _ = try? await simulation.node(2).query("a", question, true)
            await simulation.advance(by: .seconds(2))
            simulation.restart(2)
            try await simulation.untilFormed()
            try await simulation.wait(until: "the group knows", within: .seconds(30)) {
                do {
                    _ = try await simulation.node(3).query("a", question, false)
                    return false
                } catch let error as WorkflowError {
                    return error.code == .wrongState && error.message.contains("node 2")
                }
            }
            _ = try await simulation.control("a", .resume)
            #expect(try await simulation.node(3).query("a", question, false) == 7)
        }
    }

    @Test("a query that ends one process after the other without a word is found among the runs beside it")
    func silentQuery() async throws {
        for seed in Simulation.seeds(5) {
            let place = Place()
            let question = WorkflowQuery<Bool, Int>("question")
            let asked = Workflow("asked", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
                let node = Int(context.execution.environment.client.node.rawValue)
                context.answer(question) { kills in
                    if kills { place.simulation?.crash(node) }
                    return 7
                }
                return 1
            }
            let good = Workflow("good", version: 1) { (number: Int, context: WorkflowContext) async throws -> Int in
                try await context.step("long") { step in try await step.clock.sleep(for: .seconds(200)) }
                return number
            }
            try await withSimulation(seed: seed, workflows: [asked, good]) { simulation in
                place.simulation = simulation
                #expect(try await simulation.submit(asked, id: "a", input: 0).result() == 1)
                for number in 0..<10 { try await simulation.submit(good, id: "good-\(number)", input: number) }
                var reason = ""
                try await Self.supervise(simulation, within: .seconds(180)) {
                    guard let node = simulation.runningNodes.first else { return false }
                    do {
                        _ = try await simulation.node(node).query("a", question, true)
                    } catch let error as WorkflowError where error.code == .wrongState {
                        reason = error.message
                    } catch {}
                    return !reason.isEmpty
                }
                #expect(reason.contains("died while it was serving a query"), "\(reason)")
                for number in 0..<10 {
                    let result = try await simulation.result(
                        of: "good-\(number)", as: Int.self, timeout: .seconds(400))
                    #expect(result == number)
                }
                _ = try await simulation.control("a", .resume)
                #expect(try await simulation.ask { try await $0.query("a", question, false) } == 7)
            }
        }
    }
}
