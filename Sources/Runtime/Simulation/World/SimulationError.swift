public import FlotillaIO

/// The reason why a simulation failed. The description includes the seed, which reproduces the failure.
public struct SimulationError: Error, Sendable, CustomStringConvertible {
    /// What ended the simulation.
    public enum Code: String, Sendable {
        /// Nothing can run, no timer is pending, and the scenario has not finished.
        case deadlock
        /// Virtual time reached `SimulationLimits.virtualTime`.
        case timeLimit
        /// The number of scheduler steps exceeded `SimulationLimits.steps`.
        case stepLimit
        /// The scenario finished while a timer, a sleeping task or a worker call was still pending.
        case leftover
        /// The scenario threw an error, which is in `cause`.
        case bodyFailed
        /// A condition did not become true in time.
        case conditionNotMet
        /// No thread could be started for the simulation.
        case noThread
        /// A task tried to use real time or another thread. The message says what to use instead.
        case escape
        /// The scenario made an invalid call, such as crashing a node that is down.
        case misuse
        /// A node exited by itself, and the scenario neither restarted it nor took its error.
        case nodeFailed
        /// Two replicas have different states after applying the same entries.
        case diverged
        /// Two runs with the same seed produced different executions.
        case notDeterministic
    }
    /// The machine-readable error code.
    public var code: Code
    /// A human-readable description of the error.
    public var message: String
    /// The seed that reproduces the simulation with the same scenario.
    public var seed: UInt64
    /// Virtual time at the end.
    public var time: MonotonicTime
    /// The error that the scenario threw, or nil if the simulation failed for another reason.
    public var cause: (any Error)?

    public var description: String {
        "\(code.rawValue) at virtual time \(time.nanoseconds) ns, seed \(seed): \(message)"
    }
}

/// Limits that end a simulation with an error instead of letting it run forever.
public struct SimulationLimits: Sendable {
    /// The maximum virtual time.
    public var virtualTime: Duration
    /// The maximum number of jobs, callbacks and timers that can run.
    public var steps: UInt64
    /// Creates limits. The defaults are one hour of virtual time and 20 million steps.
    public init(virtualTime: Duration = .seconds(3600), steps: UInt64 = 20_000_000) {
        self.virtualTime = virtualTime
        self.steps = steps
    }
}

/// The result of a simulation that finished successfully.
public struct SimulationResult<Value: Sendable>: Sendable {
    /// The value that the scenario returned.
    public var value: Value
    /// The seed of the simulation.
    public var seed: UInt64
    /// A hash that is equal for two runs that made the same decisions in the same order at the same virtual times.
    public var traceHash: UInt64
    /// How many jobs, callbacks and timers ran.
    public var steps: UInt64
    /// The elapsed virtual time.
    public var elapsed: Duration
}
