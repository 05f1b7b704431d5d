import FlotillaIO
import FlotillaRuns

/// Runs scenarios under a seeded executor with virtual time.
public enum Simulation {
    /// How much may still run at the body's last moment, without time passing, before that counts as a leftover.
    static let drainSteps: UInt64 = 100_000
    /// What a scenario that failed gets to unwind, after its tasks were cancelled.
    static let unwindSteps: UInt64 = 100_000

    /// Runs `body` and everything that it starts deterministically, on a dedicated thread, until `body` finishes.
    ///
    /// Several simulations can run in parallel, on one thread each. The closure runs as a task of the simulation. It
    /// inherits the caller's task-local values, so expectations count toward the calling test. It must access the world
    /// only from tasks, timers and callbacks of this simulation.
    ///
    /// When the closure returns, nothing may be pending: no timer of a live loop, no sleeping task and no worker call.
    /// After an error, the closure's task and all sleeping tasks are cancelled, and paused processes resume. They get a
    /// bounded number of steps to unwind. Tasks that are still suspended after that are leaked, along with their
    /// memory.
    /// - Throws: `SimulationError`, which always includes the seed.
    public static func run<Value: Sendable>(
        seed: UInt64, limits: SimulationLimits = SimulationLimits(),
        _ body: @escaping @Sendable (SimulationWorld) async throws -> Value
    ) async throws -> SimulationResult<Value> {
        let world = SimulationWorld(seed: seed, limits: limits)
        let outcome = Outcome<Value>()
        let task = startBody(in: world, outcome, body)
        let hasRun = await onJoinedThread("flotilla-sim") {
            ExecutorHook.inside(world) {
                outcome.failure = drive(world, task) { outcome.body != nil }
            }
        }
        guard hasRun else { throw world.error(.noThread, "the system has no thread to spare") }
        // A body that threw could not tidy up: what it left behind says less than what it threw.
        if let failure = outcome.failure, failure.code != .leftover || outcome.value != nil {
            throw failure
        }
        switch outcome.body {
        case .success(let value)?:
            return SimulationResult(
                value: value, seed: seed, traceHash: world.traceHash, steps: world.steps,
                elapsed: SimulationWorld.start.duration(to: world.now))
        case .failure(let cause)?:
            throw world.error(.bodyFailed, "the body threw \(cause)", cause: cause)
        case nil:
            preconditionFailure("the simulation with seed \(seed) stopped before its body finished")
        }
    }

    /// Returns the seeds for a randomized test. They are always 1 to `count`, so that the test is reproducible.
    ///
    /// Set the environment variable FLOTILLA_SEED to replay one seed (`FLOTILLA_SEED=17`) or to draw new ones
    /// (`FLOTILLA_SEED=random`). Set FLOTILLA_FEWER_SEEDS to use a third of the seeds.
    public static func seeds(_ count: Int) -> [UInt64] {
        let count = Terminal.environment("FLOTILLA_FEWER_SEEDS") == nil ? count : (count + 2) / 3
        guard let text = Terminal.environment("FLOTILLA_SEED") else { return Array(1...UInt64(count)) }
        if let seed = UInt64(text) { return [seed] }
        precondition(text == "random", "FLOTILLA_SEED is \(text); it takes a number or the word random")
        return (0..<count).map { _ in .random(in: 0 ... .max) }
    }

    /// The root of everything in the world: the one task that is nobody's child, because the simulation stands for the
    /// process. It is made in the caller's context, for its task-local values, and lands on the ready list.
    private static func startBody<Value: Sendable>(
        in world: SimulationWorld, _ outcome: Outcome<Value>,
        _ body: @escaping @Sendable (SimulationWorld) async throws -> Value
    ) -> Task<Void, Never> {
        ExecutorHook.inside(world) {
            Task {
                let result: Result<Value, any Error>
                do {
                    result = .success(try await body(world))
                } catch {
                    result = .failure(error)
                }
                world.preconditionOnThread()
                outcome.body = result
            }
        }
    }

    private static func drive(
        _ world: SimulationWorld, _ task: Task<Void, Never>, until isDone: () -> Bool
    ) -> SimulationError? {
        defer { world.tearDown() }
        let failure =
            world.drive(limits: world.limits, until: isDone) ?? world.drain(maxSteps: drainSteps)
            ?? world.leftovers().map { world.error(.leftover, $0) }
        if failure != nil {
            task.cancel()
            world.unwind()
            let rest = SimulationLimits(
                virtualTime: .seconds(1_000_000), steps: world.steps + unwindSteps)
            // Whatever stops these stops them because of the failure already found.
            _ = world.drive(limits: rest, stopsAtFailure: false, until: isDone)
            _ = world.drain(maxSteps: unwindSteps)
        }
        return failure
    }
}

/// What the body came to.
private final class Outcome<Value: Sendable>: @unchecked Sendable {
    // Unchecked: the simulation thread's until that has been joined, and the caller's then.
    var body: Result<Value, any Error>?
    var value: Value? { try? body?.get() }
    /// Why the simulation did not come to rest, whatever the body came to.
    var failure: SimulationError?
}
