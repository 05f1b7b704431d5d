import Flotilla
import FlotillaSimulation
import Testing

@testable import RuntimeTestSupport

/// Code from before a patch, whose calls share a name with those inside the patch.
@Suite struct RolledBackPatchTests: Deploying {
    private let world = Semantics.World()

    @Test(
        "a later step does not take the record of a step inside the patch", arguments: [["mail"], ["check", "mail"]])
    func laterStep(patched: [String]) async throws {
        @Sendable func code(hasPatch: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if hasPatch, try await context.patched("verify") {
                    for name in patched { try await world.step(name, context) }
                }
                try await world.step("charge", context)
                _ = try await context.receive(Semantics.proceed)
                try await world.step("mail", context)
            }
            return [workflow]
        }
        try await play(code(hasPatch: true)) { simulation in
            try await deploy(code(hasPatch: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(1))
            try #require(try await pauseReason(simulation).contains("took the patch 'verify'"))
            try await deploy(code(hasPatch: true), simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == patched + ["charge", "mail"])
    }

    @Test("a run that waits inside the patch does not complete without it", arguments: [false, true])
    func unfinished(isInBackground: Bool) async throws {
        @Sendable func code(hasPatch: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await world.step("charge", context)
                try await withThrowingTaskGroup(of: Void.self) { group in
                    if hasPatch, try await context.patched("remind") {
                        group.addTask {
                            try await context.sleep(for: .seconds(100))
                            try await world.step("remind", context)
                        }
                    }
                    if isInBackground {
                        for _ in 0..<2 { _ = try await context.step("shared") { _ in 0 } }
                        _ = try await context.receive(Semantics.proceed)
                    }
                    try await group.waitForAll()
                }
            }
            return [workflow]
        }
        try await play(code(hasPatch: true)) { simulation in
            try await deploy(code(hasPatch: false), simulation)
            if isInBackground { try await simulation.signal("run", Semantics.proceed, 1) }
            await simulation.advance(by: .seconds(1))
            try #require(try await pauseReason(simulation).contains("took the patch 'remind'"))
            try await deploy(code(hasPatch: true), simulation)
            #expect(try await simulation.status(after: 120) == .completed)
        }
        #expect(world.effects == ["charge", "remind"])
    }

    @Test("a child does not take the record of a child inside the patch", arguments: [false, true], [false, true])
    func child(isOtherSide: Bool, isRunning: Bool) async throws {
        let child = Workflow("child", version: 1) { (name: String, context: WorkflowContext) in
            try await world.step(name, context)
            if isRunning { try await context.sleep(for: .seconds(20)) }
            return name
        }
        @Sendable func code(hasPatch: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if hasPatch, try await context.patched("verify") {
                    _ = try await context.child(child, input: "new").result()
                } else if isOtherSide {
                    _ = try await context.child(child, input: "old").result()
                }
                _ = try await context.receive(Semantics.proceed)
                _ = try await context.child(child, input: "last").result()
            }
            return [workflow, child]
        }
        try await play(code(hasPatch: true)) { simulation in
            try await deploy(code(hasPatch: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status(after: 30) == .paused)
        }
        #expect(world.effects == ["new"])
    }

    @Test("a patch that is deployed again does not run its side after the rolled-back code has run the other")
    func deployedAgain() async throws {
        @Sendable func code(hasPatch: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                let isNew = hasPatch ? try await context.patched("gateway") : false
                _ = try await context.receive(Semantics.proceed)
                try await world.step(isNew ? "new charge" : "old charge", context)
                _ = try await context.receive(Semantics.proceed)
            }
            return [workflow]
        }
        try await play(code(hasPatch: true)) { simulation in
            for hasPatch in [false, true] {
                try await deploy(code(hasPatch: hasPatch), simulation)
                try await simulation.signal("run", Semantics.proceed, 1, from: ("test", hasPatch ? 2 : 1))
                await simulation.advance(by: .seconds(3))
            }
            try #require(try await pauseReason(simulation).contains("without the patch 'gateway'"))
            try await deploy(code(hasPatch: false), simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["old charge"])
    }

    @Test("accepting a rollback starts the call that stood at the record of the patch")
    func accepted() async throws {
        let child = Workflow("child", version: 1) { (name: String, context: WorkflowContext) in
            try await world.step(name, context)
            return name
        }
        @Sendable func code(hasPatch: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if hasPatch, try await context.patched("verify") {
                    for name in ["check", "recheck"] { _ = try await context.child(child, input: name).result() }
                    _ = try await context.receive(Semantics.proceed)
                }
                let receipt = try await context.child(child, input: "charge").result()
                try await world.step("ship after \(receipt)", context)
            }
            return [workflow, child]
        }
        try await play(code(hasPatch: true)) { simulation in
            try await deploy(code(hasPatch: false), simulation)
            try #require(try await pauseReason(simulation).contains("starts the call"))
            try await accept(simulation)
            #expect(try await pauseReason(simulation) == "completed")
        }
        #expect(world.effects == ["check", "recheck", "charge", "ship after charge"])
    }

    @Test(
        "a patch that is deployed again does not run a step that it has moved behind a wait", arguments: [false, true])
    func movedBehindWait(sleeps: Bool) async throws {
        @Sendable func code(hasPatch: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                let isNew = hasPatch ? try await context.patched("gateway") : false
                _ = try await context.receive(Semantics.proceed)
                if !isNew { try await world.step("early charge", context) }
                _ = try await context.receive(Semantics.proceed)
                if sleeps { try await context.sleep(for: .seconds(1)) }
                if isNew { try await world.step("late charge", context) }
            }
            return [workflow]
        }
        try await play(code(hasPatch: true)) { simulation in
            for hasPatch in [false, true] {
                try await deploy(code(hasPatch: hasPatch), simulation)
                try await simulation.signal("run", Semantics.proceed, 1, from: ("test", hasPatch ? 2 : 1))
                await simulation.advance(by: .seconds(3))
            }
            try #require(try await pauseReason(simulation).contains("without the patch 'gateway'"))
            try await deploy(code(hasPatch: false), simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["early charge"])
    }

    @Test(
        "a run pauses if the patch has recorded only a value, a timer or a wait", arguments: ["value", "timer", "wait"])
    func withoutStep(call: String) async throws {
        @Sendable func code(hasPatch: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if hasPatch, try await context.patched("p") {
                    if call == "value" { _ = try await context.uuid() }
                    if call == "timer" { try await context.sleep(for: .milliseconds(10)) }
                    if call == "wait" { _ = try await context.receive(Semantics.proceed) }
                }
                _ = try await context.uuid()
                if call != "wait" { _ = try await context.receive(Semantics.proceed) }
                try await world.step("pay \(try await context.receive(Semantics.proceed))", context)
            }
            return [workflow]
        }
        try await play(code(hasPatch: true)) { simulation in
            try await simulation.signal("run", Semantics.proceed, 1, from: ("test", 1))
            await simulation.advance(by: .seconds(3))
            try await deploy(code(hasPatch: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 2, from: ("test", 2))
            try #require(try await simulation.status(after: 3) == .paused)
            try await deploy(code(hasPatch: true), simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["pay 2"])
    }

    @Test("a rollback pauses before it repeats or skips a payment", arguments: ["keyed", "added", "removed"])
    func payment(change: String) async throws {
        @Sendable func code(hasPatch: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                let isNew = hasPatch ? try await context.patched("p") : false
                if change == (isNew ? "added" : "removed") { try await context.step("pay") { _ in world.add("fee") } }
                try await context.step("pay") { _ in world.add("main") }
                if change == "keyed", isNew { try await context.step("prepay", key: 1) { _ in world.add("last") } }
                _ = try await context.receive(Semantics.proceed)
                if change != "keyed" || !isNew { try await context.step("pay") { _ in world.add("last") } }
            }
            return [workflow]
        }
        try await play(code(hasPatch: true)) { simulation in
            try await deploy(code(hasPatch: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            try #require(try await simulation.status(after: 3) == .paused)
            try await deploy(code(hasPatch: true), simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == (change == "added" ? ["fee"] : []) + ["main", "last"])
    }

    /// Charges by the first of the patches that is taken.
    private func pricing(_ patches: String...) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            var price = "legacy"
            for patch in patches where price == "legacy" {
                if try await context.patched(patch) { price = patch }
            }
            _ = try await context.step("quote") { _ in 0 }
            _ = try await context.receive(Semantics.proceed)
            try await world.step(price, context)
            if try await context.patched("a") { try await world.step("a", context) }
        }
        return [workflow]
    }

    @Test("the rollback of a patch does not turn off the earlier patch behind it", arguments: [false, true])
    func stacked(isAccepted: Bool) async throws {
        try await play(pricing("b", "a")) { simulation in
            #expect(try await check(pricing("a"), simulation) == [.pauses])
            for _ in 0..<2 {
                try await deploy(pricing("a"), simulation)
                try #require(try await pauseReason(simulation).contains("took the patch 'b'"))
            }
            if isAccepted { try await accept(simulation) }
            try await deploy(isAccepted ? pricing("a") : pricing("b", "a"), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == (isAccepted ? ["legacy"] : ["b", "a"]))
    }

    @Test("a patch can be added before another, which a later deploy retires")
    func addedBefore() async throws {
        try await play(pricing("a")) { simulation in
            for code in [pricing("b", "a"), pricing("b")] {
                try await deploy(code, simulation)
                #expect(try await pauseReason(simulation) == "running")
            }
        }
    }

    @Test("bad code that reaches an SDK's patch early does not decide it for the code after the rollback")
    func earlyPatchOfSDK() async throws {
        @Sendable func code(isBad: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if !isBad {
                    try await world.step("ship", context)
                    _ = try await context.receive(Semantics.proceed)
                }
                if try await context.patched("flotilla.cleanup") { try await world.step("unlock", context) }
                if isBad { throw Semantics.Declined() }
            }
            return [workflow]
        }
        try await play(code(isBad: false)) { simulation in
            try await deploy(code(isBad: true), simulation)
            try #require(try await simulation.status() == .paused)
            try await deploy(code(isBad: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["ship", "unlock"])
    }

    @Test("a cancellation during the rollback does not drop the patch's undo step")
    func cancelled() async throws {
        @Sendable func code(hasPatch: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                func wait() async throws { _ = try await context.receive(Semantics.proceed) }
                guard hasPatch, try await context.patched("hold") else { return try await wait() }
                try await world.book("seat", context, wait)
            }
            return [workflow]
        }
        try await play(code(hasPatch: true)) { simulation in
            try await deploy(code(hasPatch: false), simulation)
            try await simulation.control("run", .cancel)
            try #require(try await simulation.status() == .paused)
            try await deploy(code(hasPatch: true), simulation)
            #expect(try await simulation.status() == .cancelled)
        }
        #expect(world.effects == ["charge seat", "refund seat"])
    }
}
