public import Flotilla
import FlotillaIO
import FlotillaNode
import FlotillaWorkflows

/// Runs a scenario on a fleet of simulated nodes.
///
/// The nodes run the production code on virtual time, with a simulated network and simulated disks. The scenario starts
/// after the nodes have formed a fleet.
///
/// ```swift
/// try await withSimulation(seed: 42, nodes: 5, workflows: [orderProcessing]) { simulation in
///     let run = try await simulation.node(1).start(orderProcessing, id: "a", input: order)
///     simulation.partition([1, 2], from: [3, 4, 5])
///     await simulation.advance(by: .seconds(5))
///     simulation.heal()
///     simulation.crash(3, dropUnsynced: true)
///     simulation.restart(3)
///     #expect(try await run.result().ok)
/// }
/// ```
///
/// The same seed produces the same execution in every process and build. Virtual time advances only while the scenario
/// waits, and takes no real time. Waiting for a result advances it, up to `limits`. Steps must wait with
/// `StepContext.clock`. `Task.sleep`, `Task.yield` and `@MainActor` escape the simulation, and end it with an error.
///
/// Each simulation has its own thread, so many can run in parallel. Everything that the scenario starts must have
/// finished when it returns. The nodes are then stopped.
/// - Parameters:
///   - seed: determines every delay, ordering and random number. `Simulation.seeds` generates seeds for a randomized
///     test.
///   - nodes: the initial number of nodes. With 0, the scenario adds its own.
///   - workflows: the workflows that each node can run.
///   - limits: the maximum virtual time, one hour by default, and the maximum number of scheduler steps.
///   - configure: changes each node's configuration before it starts. See `SimulatedCluster.configure`.
/// - Returns: the result of `body`, and the trace hash of the execution.
/// - Throws: `SimulationError`, which always includes the seed. The code is `bodyFailed` if `body` threw. Other codes
///   mean that the scenario did not finish, left work pending, or made an invalid call.
@discardableResult
public func withSimulation<Value: Sendable>(
    seed: UInt64, nodes: Int = 3, workflows: [any RegisterableWorkflow], limits: SimulationLimits = SimulationLimits(),
    configure: (@Sendable (inout NodeConfiguration) -> Void)? = nil,
    _ body: @escaping @Sendable (_ simulation: SimulatedCluster) async throws -> Value
) async throws -> SimulationResult<Value> {
    try await withSimulation(
        seed: seed, nodes: nodes, workflows: workflows, services: [], limits: limits, configure: configure, body)
}

/// Runs a scenario on a fleet of simulated nodes that can also run services.
@discardableResult
public func withSimulation<Value: Sendable>(
    seed: UInt64, nodes: Int = 3, workflows: [any RegisterableWorkflow] = [], services: [FleetService],
    limits: SimulationLimits = SimulationLimits(),
    configure: (@Sendable (inout NodeConfiguration) -> Void)? = nil,
    _ body: @escaping @Sendable (_ simulation: SimulatedCluster) async throws -> Value
) async throws -> SimulationResult<Value> {
    precondition(nodes >= 0, "a cluster of \(nodes) nodes cannot be simulated")
    return try await Simulation.run(seed: seed, limits: limits) { world in
        let cache = Terminal.environment("FLOTILLA_SIMULATED_CACHE").flatMap { Int($0) }
        return try await withCluster(in: world, runCacheBytes: cache) { simulation in
            simulation.configure = configure
            for _ in 0..<nodes { simulation.addNode(workflows: workflows, services: services) }
            if nodes > 0 { try await simulation.untilFormed() }
            return try await body(simulation)
        }
    }
}

/// Gives nodes a scope: when this returns, all of them have ended.
/// - Parameter runCacheBytes: by default, room for one or two runs. Nil is the product's default.
package func withCluster<Value: Sendable>(
    in world: SimulationWorld, runCacheBytes: Int? = 2 << 10, _ body: (SimulatedCluster) async throws -> Value
) async throws -> Value {
    // Unbounded, but the scenario takes starts out as fast as it makes them: both are on one thread.
    let (starts, launch) = AsyncStream<@Sendable () async -> Void>.makeStream(bufferingPolicy: .unbounded)
    return try await withThrowingTaskGroup(of: Void.self) { scope in
        scope.addTask {
            await withDiscardingTaskGroup { group in
                for await start in starts { group.addTask { await start() } }
            }
        }
        let simulation = SimulatedCluster(world) { launch.yield($0) }
        simulation.runCacheBytes = runCacheBytes
        let result: Result<Value, any Error>
        do { result = .success(try await body(simulation)) } catch { result = .failure(error) }
        simulation.endAll()
        launch.finish()
        try await scope.waitForAll()
        if case .success = result, let failure = simulation.failure() { throw failure }
        return try result.get()
    }
}
