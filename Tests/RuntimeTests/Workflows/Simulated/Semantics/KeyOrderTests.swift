import Flotilla
import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import FlotillaValues
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Documents whose keys are not sorted, as other languages write them.
@Suite struct KeyOrderTests {
    private static let (unsorted, sorted) = (#"{"b":1,"a":2}"#, #"{"a":2,"b":1}"#)

    @Test("a step's result keeps its order only once no node would replay it sorted", arguments: [false, true])
    func mixedFleet(hasOldNodes: Bool) async throws {
        let world = Semantics.World()
        let workflow = Semantics.workflow { context in
            let result = try await context.step("load") { _ in try JSONText(verbatim: Array(Self.unsorted.utf8)) }
            world.add(String(decoding: result.bytes, as: UTF8.self))
        }
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            if hasOldNodes { simulation.configure = { $0.featureLevel = FeatureLevel.release3 } }
            simulation.addNode(workflows: [workflow])
            try await simulation.untilFormed()
            try await simulation.submit(workflow, id: "run")
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == [hasOldNodes ? Self.sorted : Self.unsorted])
    }

    @Test("a start with the keys in another order finds a run that has continued as new", arguments: [false, true])
    func continuedRun(wasSorted: Bool) async throws {
        let workflow = Workflow("poll", version: 1) { (_: JSONText, context: WorkflowContext) async throws -> Int in
            if context.executionNumber == 1 { try await context.continueAsNew(0) }
            return try await context.receive(Semantics.proceed)
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [workflow]) { simulation in
            func existed(_ json: String) async throws -> Bool {
                let input = try JSONText(verbatim: Array(json.utf8))
                return try await simulation.submit(workflow, id: "run", input: input).started.existed
            }
            _ = try await existed(wasSorted ? Self.sorted : Self.unsorted)
            await simulation.advance(by: .seconds(2))
            #expect(try await existed(wasSorted ? Self.unsorted : Self.sorted))
            await #expect(throws: WorkflowError.self) { try await existed(#"{"a":3,"b":1}"#) }
        }
    }
}
