package import FlotillaIO
import FlotillaValues

/// Counts what clients have asked of a node, over all its groups, and what is not recorded yet; looks at its memory.
package final class AdmissionGate: Sendable {
    package struct Load: Hashable, Sendable {
        package var requests = 0
        package var bytes = 0
        /// Since the node's start, for either reason.
        package var refused: UInt64 = 0
        /// Of the process, in bytes, as of the last look.
        package var memory = 0
        /// The estimated memory of the runs. It is measured only while the process is above the limit.
        package var runBytes = 0
        package var looksAgainAt: MonotonicTime?
        package var trimsAgainAt: MonotonicTime?
    }

    /// Between two looks at the memory.
    private static let lookInterval: Duration = .milliseconds(20)

    package let limits: AdmissionLimits
    private let now: (@Sendable () -> MonotonicTime)?
    private let memory: @Sendable () -> Int
    private let trim: @Sendable () -> Void
    private let state = Lock(Load())
    private let measurements = Bell()

    /// - Parameters:
    ///   - now: tells when it is time to look at the memory; nil never looks.
    ///   - memory: what this process takes, in bytes.
    ///   - trim: begins to return freed memory to the system.
    package init(
        _ limits: AdmissionLimits = AdmissionLimits(), now: (@Sendable () -> MonotonicTime)? = nil,
        memory: @escaping @Sendable () -> Int = { 0 }, trim: @escaping @Sendable () -> Void = {}
    ) {
        self.trim = trim
        self.limits = limits
        self.now = now
        self.memory = memory
    }

    package var load: Load { state.withLock { $0 } }

    /// Lets a request in, until `body` has ended.
    /// - Throws: `WorkflowError` with `overloaded` where there is no room for it; what `body` throws.
    package func admit<Result>(_ bytes: Int, _ body: () async throws -> Result) async throws -> Result {
        let now = now?()
        try state.withLock { load in
            try checkMemory(&load, now)
            let hasRoom =
                load.requests < limits.requests
                && (load.requests == 0 || load.bytes + bytes <= limits.requestBytes)
            guard hasRoom else {
                load.refused += 1
                throw WorkflowError(
                    .overloaded,
                    "this node has \(load.requests) pending requests with \(load.bytes) bytes, and its limit is "
                        + "\(limits.requests) with \(limits.requestBytes) bytes; try again later, or use another node")
            }
            load.requests += 1
            load.bytes += bytes
        }
        defer {
            state.withLock { load in
                load.requests -= 1
                load.bytes -= bytes
            }
        }
        return try await body()
    }

    private func checkMemory(_ load: inout Load, _ now: MonotonicTime?) throws {
        guard let now else { return }
        if load.looksAgainAt.map({ now >= $0 }) ?? true {
            load.looksAgainAt = now.advanced(by: Self.lookInterval)
            load.memory = memory()
        }
        guard isFull(load.memory, runBytes: load.runBytes) else { return }
        // A node that refuses work frees nothing more, so nothing else would return what it has freed.
        if load.trimsAgainAt.map({ now >= $0 }) ?? true {
            load.trimsAgainAt = now.advanced(by: .seconds(2))
            trim()
        }
        load.refused += 1
        throw WorkflowError(
            .overloaded,
            "this node uses \(load.memory >> 20) MiB of memory, and rejects new work above "
                + "\(limits.memoryBytes >> 20) MiB; try again later, or use another node"
        )
    }

    private func isFull(_ memory: Int, runBytes: Int) -> Bool {
        guard memory > limits.memoryBytes else { return false }
        guard !limits.isMemorySet else { return true }
        measurements.ring()
        return runBytes > limits.memoryBytes / 16
    }

    /// Keeps `Load.runBytes` current, until the task is cancelled.
    package func measureRuns(on loop: any Loop, by measure: () async -> Int) async {
        for await _ in measurements.rings {
            let start = loop.now
            let bytes = await measure()
            state.withLock { $0.runBytes = bytes }
            try? await loop.sleep(for: max(.milliseconds(200), start.duration(to: loop.now) * 20))
        }
    }

    package var warning: String? {
        guard now != nil, isFull(memory(), runBytes: load.runBytes) else { return nil }
        return "this node rejects new work, because it uses more than \(limits.memoryBytes >> 20) MiB of memory: raise "
            + "--max-memory, or start fewer runs at a time"
    }

    package func countRefusal() { state.withLock { $0.refused += 1 } }
}
