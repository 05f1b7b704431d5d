import FlotillaIO
import FlotillaSimulation
import Foundation
import Synchronization
import Testing

@testable import FlotillaNode
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// An error that comes back as itself.
struct BankClosed: Error, Codable, Equatable { var until: Int }

/// The world outside, which remembers what was done to it.
private final class World: Sendable {
    private let deeds = Mutex<[String]>([])
    /// - Returns: how often it was done, this time included.
    @discardableResult func note(_ deed: String) -> Int {
        deeds.withLock { deeds in
            deeds.append(deed)
            return deeds.count { $0 == deed }
        }
    }
    var all: [String] { deeds.withLock { $0 } }
    func count(_ deed: String) -> Int { all.count { $0 == deed } }
}

/// Bodies that have several lives, on nodes with the usual settings: a run that waits for ten seconds leaves memory.
@Suite("A body is told the same in each of its lives") struct BodyOrderTests {
    private let world = World()

    /// - Parameter crashes: after which time the run's owner loses power.
    private func run<Output: Codable & Sendable>(
        crashes: Duration? = nil, seed: UInt64 = 1,
        _ body: @escaping @Sendable (WorkflowContext) async throws -> Output,
        meanwhile: (@Sendable (SimulatedCluster) async throws -> Void)? = nil
    ) async throws -> Output {
        let world = world
        let workflow = Workflow("subject", version: 1) { (_: Int, context: WorkflowContext) async throws -> Output in
            world.note("life")
            return try await body(context)
        }
        return try await withSimulation(seed: seed, workflows: [workflow]) { simulation in
            let run = try await simulation.submit(workflow, id: "run", input: 0)
            try await meanwhile?(simulation)
            if let crashes {
                await simulation.advance(by: crashes)
                let owner = try #require(try await simulation.owner(of: "run"))
                simulation.crash(owner, dropUnsynced: true)
                await simulation.advance(by: .seconds(5))
                simulation.restart(owner)
            }
            let output = try await run.result(timeout: .seconds(600))
            let history = try await simulation.node(simulation.runningNodes[0]).wholeHistory(of: "run")
            try await replay(history: history, against: workflow)
            return output
        }.value
    }

    @Test(
        "a step that failed has failed: a body that went another way goes that way again",
        arguments: [nil, 3] as [Int?])
    func failedStep(crash: Int?) async throws {
        let world = world
        let paid = try await run(crashes: crash.map { .seconds($0) }) { context in
            var way = "card"
            do {
                try await context.step("charge") { _ in
                    if world.note("bank is asked") == 1 { throw BankClosed(until: 9) }
                }
            } catch let error as BankClosed {
                try await context.step("invoice") { _ in _ = world.note("invoice") }
                way = "invoice, bank opens at \(error.until)"
            }
            try await context.sleep(for: .seconds(30))
            return way
        }
        #expect(paid == "invoice, bank opens at 9")
        #expect(world.count("bank is asked") == 1)
        #expect(world.count("invoice") == 1)
        #expect(world.count("life") > 2)
    }

    private struct Private: Error, Codable {}
    private struct Plain: Error {}

    @Test("errors that cannot be kept as themselves come as one that names type, text and step, in the first life too")
    func otherErrors() async throws {
        let texts = try await run { context in
            var texts: [String] = []
            for number in 0..<3 {
                do {
                    try await context.step("step \(number)") { _ in
                        switch number {
                        case 0: throw Plain()
                        case 1: throw Private()
                        default: throw WorkflowError(.rejected, "no")
                        }
                    }
                } catch let error as WorkflowError {
                    texts.append("\(error.code) \(error.failure?.type ?? "-") \(error.message)")
                }
            }
            return texts
        }
        #expect(
            texts == [
                "stepFailed Plain step step 0#0 failed: Plain: Plain()",
                "stepFailed Private step step 1#0 failed: Private: Private()", "rejected - no",
            ])
    }

    @Test(
        "what wins a race wins it again, and what was cancelled does not begin again",
        arguments: 1...4 as ClosedRange<UInt64>)
    func races(seed: UInt64) async throws {
        let world = world
        let winners = try await run(crashes: .seconds(2), seed: seed) { context in
            var winners: [String] = []
            for round in 0..<3 {
                winners.append(
                    try await withThrowingTaskGroup(of: String.self) { group in
                        for (name, pause) in [("slow", 900), ("fast", 100 + round), ("late", 5_000)] {
                            group.addTask {
                                try await context.step("\(name) \(round)") { step in
                                    world.note("\(name) \(round)")
                                    try await step.clock.sleep(for: .milliseconds(pause))
                                    return name
                                }
                            }
                        }
                        defer { group.cancelAll() }
                        return try await group.next() ?? ""
                    })
                try await context.sleep(for: .seconds(15))
            }
            return winners
        }
        #expect(winners == ["fast", "fast", "fast"])
        for round in 0..<3 { #expect(world.count("late \(round)") <= 2, "one more than crashes") }
    }

    @Test("a signal that comes after its wait was given up is there for the next one")
    func signalBehindALimit() async throws {
        let go = WorkflowSignal<Int>("go")
        let got = try await run(
            crashes: .seconds(10)
        ) { context in
            let first = try await withThrowingTaskGroup(of: String.self) { group in
                group.addTask {
                    try await context.sleep(for: .seconds(5), name: "limit")
                    return "time"
                }
                group.addTask { "\(try await context.receive(go))" }
                defer { group.cancelAll() }
                return try await group.next() ?? ""
            }
            try await context.sleep(for: .seconds(60))
            return [first, "\(try await context.receive(go))"]
        } meanwhile: { simulation in
            await simulation.advance(by: .seconds(20))
            try await simulation.signal("run", go, 7, from: ("me", 1))
        }
        #expect(got == ["time", "7"])
    }

    @Test("an answer of null is an answer: nil where that is asked for, and an error elsewhere")
    func null() async throws {
        let world = world
        let answers = try await run { context in
            let optional = try await context.awakeable("optional", as: String?.self)
            let text = try await context.awakeable("text", as: String.self)
            try await context.step("submit") { _ in
                world.note(optional.token)
                world.note(text.token)
            }
            var answers: [String] = []
            switch try await optional.value(within: .seconds(60)) {
            case nil: answers.append("late")
            case .some(nil): answers.append("nothing")
            case .some(let text?): answers.append(text)
            }
            do { answers.append(try await text.value()) } catch let error as WorkflowError {
                answers.append("\(error.code)")
            }
            try await context.checkpoint("nil", String?.none)
            let latest: String?? = try await context.checkpoint("nil", as: String?.self)
            if case .some(nil) = latest { answers.append("recorded") }
            return answers
        } meanwhile: { simulation in
            try await simulation.wait(until: "both tokens are out") { world.all.count { $0.hasPrefix("awk_") } == 2 }
            for token in world.all.filter({ $0.hasPrefix("awk_") }) {
                try await simulation.node(1).resolve(token, JSONValue.null)
            }
        }
        #expect(answers == ["nothing", "undecodableResult", "recorded"])
    }

    @Test(
        "a step that runs at most once does not run again where its owner was lost, and the body is told so each time")
    func atMostOnce() async throws {
        let world = world
        let outcome = try await run(crashes: .seconds(2)) { context in
            var outcome = "charged"
            do {
                try await context.step("charge", runs: .atMostOnce) { step in
                    world.note("charge")
                    try await step.clock.sleep(for: .seconds(4))
                }
            } catch let error as WorkflowError where error.code == .outcomeUnknown { outcome = "unknown" }
            try await context.sleep(for: .seconds(30))
            return outcome
        }
        #expect(outcome == "unknown")
        #expect(world.count("charge") == 1)
    }

    @Test("a map has its results in the order of the items, ends early, and lets each branch use the same names")
    func maps() async throws {
        let world = world
        let texts = try await run(crashes: .seconds(3)) { context in
            let squares = try await context.map(Array(1...5), concurrency: 2) { number in
                let square = try await context.step("square") { _ in number * number }
                try await context.sleep(for: .seconds(6 - number))
                return square
            }
            let some = try await context.map(Array(1...5), name: "some", tolerates: 1) { number in
                try await context.step("odd") { step in
                    try await step.clock.sleep(for: .milliseconds(100 * number))
                    if number % 2 == 0 { throw BankClosed(until: number) }
                    return number
                }
            }
            let first = try await context.branches(
                until: 1, { try await context.step("step") { _ in "a" } },
                {
                    try await context.sleep(for: .seconds(9))
                    return "b"
                })
            do {
                _ = try await context.map([1], concurrency: 0) { $0 }
            } catch let error as WorkflowError where error.code == .invalidInput { world.note("refused") }
            return [
                "\(squares.values)", "\(some.end) \(some.values) \(some.errors.count)", "\(first.end) \(first.values)",
            ]
        }
        #expect(texts == ["[1, 4, 9, 16, 25]", "tooManyFailed [1, 3] 2", "enoughSucceeded [\"a\"]"])
        #expect(world.count("refused") > 0)
    }

    @Test("a poll takes its step until the result is there, or the attempts are over")
    func polls() async throws {
        let world = world
        let found = try await run { context in
            let found = try await context.poll("state", every: .seconds(20), attempts: 5) { _ in
                world.note("asked")
            } until: {
                $0 == 3
            }
            let never = try await context.poll("never", every: .seconds(1), attempts: 2, until: { _ in false })
            return [found, never ? 0 : nil]
        }
        #expect(found == [3, nil])
        #expect(world.count("asked") == 3)
    }

    @Test("the body's own log says a line once; attributes are what they were; a workflow may return nothing")
    func small() async throws {
        let world = world
        let quiet = Workflow("quiet", version: 1) { (_: Int, context: WorkflowContext) async throws -> Void in
            context.logger.info("begins")
            let before = try await context.attributes
            try await context.step("one") { _ in }
            context.logger.info("goes on")
            try await context.setAttributes(["stage": "two"])
            try await context.sleep(for: .seconds(40))
            context.logger.info("waits")
            _ = try await context.receive(WorkflowSignal<Int>("go"))
            context.logger.info("ends")
            world.note("\(before) \(try await context.attributes)")
        }
        let listen = { @Sendable (configuration: inout NodeConfiguration) in
            let own = configuration.logger
            configuration.logger = FlotillaLogger(level: .info) { level, message, metadata in
                if message.hasPrefix("run default/quiet") { world.note(message) }
                own.log(level, message, metadata)
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [quiet], configure: listen) { simulation in
            let run = try await simulation.submit(quiet, id: "quiet", input: 0)
            // The run is evicted during its sleep, and again during its wait.
            await simulation.advance(by: .seconds(100))
            try await simulation.node(1).signal("quiet", WorkflowSignal<Int>("go"), 1)
            #expect(try await run.result() == NoOutput())
        }
        #expect(
            world.all == [
                "run default/quiet: begins", "run default/quiet: goes on", "run default/quiet: waits",
                "run default/quiet: ends", "[:] [\"stage\": \"two\"]",
            ])
    }

    @Test("a body that goes on after every error is left behind: its run goes on, and its node ends")
    func stubborn() async throws {
        let world = world
        let rounds = try await run { context in
            var rounds = 0
            while rounds < 3 {
                do {
                    try await context.step("round") { _ in _ = world.note("round") }
                    rounds += 1
                    try await context.sleep(for: .seconds(25))
                } catch { world.note("an error") }
            }
            return rounds
        }
        #expect(rounds == 3)
        #expect(world.count("round") == 3)
        #expect(world.count("an error") < 100)
    }
}
