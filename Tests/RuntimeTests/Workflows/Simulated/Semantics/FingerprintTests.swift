import Flotilla
import FlotillaIO
import FlotillaSimulation
import FlotillaWorkflows
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct FingerprintTests {
    private let world = Semantics.World()

    enum Line: Sendable, Equatable {
        /// A step with a fingerprint of its text.
        case mail(String, seconds: Int = 0)
        case step(String)
        case sleep(Int)
        case wait
    }

    private func code(_ lines: [Line], isStrict: Bool = false) -> [any RegisterableWorkflow] {
        let workflow = Workflow("subject", version: 1) { (_: NoInput, context: WorkflowContext) -> [String] in
            var results: [String] = []
            for line in lines {
                switch line {
                case .mail(let text, let seconds):
                    var call = StepCall(hosted: "mail", key: nil, policy: nil, runs: .atLeastOnce)
                    call.arguments = Array(text.utf8)
                    let result = try await context.step(call) { step in
                        try await step.clock.sleep(for: .seconds(seconds))
                        world.add(text)
                        return text
                    }
                    results.append(result)
                case .step(let name): try await world.step(name, context)
                case .sleep(let seconds): try await context.sleep(for: .seconds(seconds))
                case .wait: _ = try await context.receive(Semantics.proceed)
                }
            }
            return results
        }
        return [isStrict ? workflow.strict() : workflow.definition]
    }

    /// Runs the old code for a while, deploys the new code, and sends a signal.
    private func deploy(
        _ old: [Line], _ new: [Line], isStrict: Bool = false,
        _ then: @escaping @Sendable (SimulatedCluster, WorkflowDescription) async throws -> Void
    ) async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: code(old, isStrict: isStrict)) { simulation in
            try await simulation.submit(Semantics.workflow { _ in }, id: "run")
            await simulation.advance(by: .seconds(3))
            try await simulation.redeploy(code(new, isStrict: isStrict))
            try? await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(20))
            try await then(simulation, try await simulation.ask { try await $0.describe("run") })
        }
    }

    private static func output(_ run: WorkflowDescription) -> String {
        run.output.map { String(decoding: $0, as: UTF8.self).filter(\.isLetter) } ?? "\(run.info.status)"
    }

    @Test("in strict mode, an argument that is changed to that of a later call pauses the run")
    func argumentOfLaterCall() async throws {
        try await deploy([.mail("a"), .mail("b"), .wait], [.mail("b"), .mail("b"), .wait], isStrict: true) { _, run in
            #expect(run.info.reason?.contains("other arguments") == true)
        }
        #expect(world.effects == ["a", "b"])
    }

    @Test(
        "each call gets its own record after calls of one name were inserted, removed or reordered",
        arguments: [
            ("ab", "nab", "abn"), ("ab", "anb", "abn"), ("abc", "cba", "abc"), ("abc", "bc", "abc"),
            ("aa", "aan", "aan"),
        ])
    func ownRecords(old: String, new: String, effects: String) async throws {
        func lines(_ letters: String) -> [Line] { letters.map { .mail(String($0)) } + [.wait] }
        try await deploy(lines(old), lines(new)) { _, run in #expect(Self.output(run) == new) }
        #expect(world.effects.joined() == effects)
    }

    @Test("a call with an edited argument takes the record at its position, and describe says so")
    func edited() async throws {
        try await deploy([.mail("a"), .wait], [.mail("b"), .wait]) { _, run in
            #expect(Self.output(run) == "a")
            #expect(run.warnings?.first?.contains("took the record at its position") == true)
        }
    }

    @Test("a call that comes after a later outcome does not take an earlier record, and runs once that is accepted")
    func stale() async throws {
        let rest: [Line] = [.step("between"), .wait, .mail("b")]
        try await deploy([.mail("a")] + rest, rest) { simulation, run in
            #expect(run.info.reason?.contains("came earlier in the run") == true)
            _ = try await simulation.ask { try await $0.resumeAccepting("run") }
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["a", "between", "b"])
    }

    @Test("a call pauses if an added one has continued its unfinished step")
    func usurped() async throws {
        try await deploy([.mail("a", seconds: 60)], [.mail("n"), .mail("a")]) { _, run in
            #expect(run.info.reason?.contains("used the idempotency key of this call") == true)
        }
    }

    @Test("a run pauses if a new step has run while a call held the record of a later one")
    func misused() async throws {
        try await deploy([.mail("a"), .wait], [.mail("n"), .step("use"), .mail("a"), .wait]) { simulation, run in
            #expect(run.info.reason?.contains("may have used its result") == true)
            _ = try await simulation.ask { try await $0.resumeAccepting("run") }
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["a", "use", "n"])
    }

    @Test("a sleep keeps its own timer after a shorter one before it was removed")
    func removedSleep() async throws {
        try await deploy([.sleep(1), .sleep(3_600), .step("late")], [.sleep(3_600), .step("late")]) { simulation, _ in
            #expect(world.effects.isEmpty)
            await simulation.skip(.seconds(3_590))
            let status = try await simulation.status()
            #expect(status == .completed)
        }
    }

    @Test(
        "strict mode pauses before a difference takes effect, and continues once a bulk resume accepts it",
        arguments: [
            [Line.step("renamed"), .mail("a")], [.step("first"), .sleep(1), .mail("a")], [.step("first"), .mail("b")],
        ])
    func strict(new: [Line]) async throws {
        try await deploy([.step("first"), .mail("a"), .wait], new + [.wait], isStrict: true) { simulation, run in
            #expect(run.info.reason?.contains("in strict mode") == true)
            #expect(world.effects == ["first", "a"])
            var request = BulkRequest(.resume, WorkflowFilter(type: "subject"))
            request.acceptsDifferences = true
            _ = try await simulation.node(1).bulk.start(request)
            #expect(try await simulation.status() == .completed)
        }
    }

    @Test(
        "the check before a deploy names what would happen to an open run, and runs no step",
        arguments: [
            ([Line.mail("a"), .step("b"), .wait], nil), ([.mail("a"), .step("b"), .wait, .step("c")], nil),
            ([.mail("n"), .mail("a"), .step("b"), .wait], DeployCheck.Verdict.startsNewCall),
            ([.mail("a"), .step("renamed"), .wait], .startsNewCall), ([.mail("a"), .wait], .dropsRecord),
            ([.step("b"), .mail("n"), .wait], .pauses), ([], .parks),
        ])
    func check(new: [Line], verdict: DeployCheck.Verdict?) async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: code([.mail("a"), .step("b"), .wait])) { simulation in
            for id in ["one", "two"] { try await simulation.submit(Semantics.workflow { _ in }, id: id) }
            await simulation.advance(by: .seconds(3))
            var result: DeployCheck
            do {
                result = try await simulation.node(1).checkDeploy(of: new.isEmpty ? [] : code(new), sample: 1)
            } catch let found as DeployCheck {
                result = found
            }
            #expect(result.findings.first?.verdict == verdict, "\(result)")
            #expect(result.skipped == (new.isEmpty ? 0 : 1))
        }
        #expect(world.effects.count == 4)
    }
}
