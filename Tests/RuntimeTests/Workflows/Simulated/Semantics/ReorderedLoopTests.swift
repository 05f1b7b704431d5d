import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Loops over a dictionary, whose order differs after a restart.
@Suite struct ReorderedLoopTests: Deploying {
    private let world = Semantics.World()

    @Test("undo steps without keys follow the keys of their steps")
    func undoSteps() async throws {
        @Sendable func code(_ items: [String]) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.compensating { scope in
                    for item in items {
                        _ = try await context.step("reserve", key: item) { _ in item }
                        scope.undo("release") { step in
                            if item == "b" { try await step.clock.sleep(for: .seconds(30)) }
                            world.add(item)
                        }
                    }
                    try await world.step("ship", context, failures: 1)
                }
            }
            return [workflow]
        }
        try await play(code(["a", "b", "c"])) { simulation in
            try await simulation.redeploy(code(["c", "a", "b"]))
            if try await simulation.status(after: 35) == .paused { try await accept(simulation) }
            #expect(try await simulation.status(after: 35) == .failed)
        }
        #expect(world.effects.sorted() == ["a", "b", "c", "ship failed"])
    }

    @Test("the items of a map may loop over the same keys in any order")
    func sharedKeys() async throws {
        @Sendable func code(_ regions: [String: [String]]) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                _ = try await context.map(["ann", "bob"]) { tenant in
                    for region in regions[tenant] ?? [] {
                        try await context.step("deploy", key: region) { step in
                            if region == "ap" { try await step.clock.sleep(for: .seconds(30)) }
                            world.add("\(tenant) \(region)")
                        }
                    }
                }
            }
            return [workflow]
        }
        try await play(code(["ann": ["us", "ap"], "bob": ["ap", "us"]])) { simulation in
            try await simulation.redeploy(code(["ann": ["ap", "us"], "bob": ["us", "ap"]]))
            #expect(try await simulation.status(after: 35) == .completed)
        }
        #expect(world.effects.sorted() == ["ann ap", "ann us", "bob ap", "bob us"])
    }

    @Test("a keyed loop continues in another order after a branch has failed as it did before")
    func afterFailedBranch() async throws {
        @Sendable func code(_ items: [String]) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                context.execution.noteFailedBranch("an invalid item")
                for item in items {
                    try await context.step("send", key: item) { try await $0.clock.sleep(for: .seconds(5)) }
                }
            }
            return [workflow]
        }
        try await play(code(["a", "b"])) { simulation in
            try await simulation.redeploy(code(["b", "a"]))
            #expect(try await simulation.status(after: 15) == .completed)
        }
    }

    @Test("a keyed step that has moved to another branch pauses the run instead of running again")
    func branches() async throws {
        @Sendable func code(_ first: String, _ second: String) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                _ = try await context.branches(
                    { try await context.step("pay", key: first) { _ in first } },
                    { try await context.step("pay", key: second) { _ in second } })
                _ = try await context.receive(Semantics.proceed)
            }
            return [workflow]
        }
        try await play(code("a", "b")) { simulation in
            try await deploy(code("b", "a"), simulation)
            #expect(try await pauseReason(simulation).contains("which is recorded as"))
        }
    }
}
