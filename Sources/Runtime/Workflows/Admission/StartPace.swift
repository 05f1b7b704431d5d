package import FlotillaIO
import FlotillaValues

// A start needs no work of the host program, but its run does. Clients could start runs faster than the host executes them,
// and all of those would be in memory. So a start waits behind the host's backlog.

package struct HostBacklog: Sendable {
    let types: Set<String>
    /// Returns a promise that is fulfilled after the work that waits now, or nil if that is little.
    let mark: @Sendable () -> Promise<Void>?

    package init(of types: Set<String>, mark: @escaping @Sendable () -> Promise<Void>?) {
        (self.types, self.mark) = (types, mark)
    }
}

extension EngineContext {
    /// A host that is blocked must not block the starts too.
    private static let startDelayMax = Duration.seconds(1)

    /// - Returns: nil if the start need not wait. A child belongs to admitted work, and a queued run can wait on disk.
    func turn(for start: WorkflowStart) -> Promise<Void>? {
        guard let backlog = backlog.withLock({ $0 }), start.parent == nil, start.options?.queue == nil,
            backlog.types.contains(start.type), !isStalled.withLock({ $0 })
        else { return nil }
        return backlog.mark()
    }

    func wait(for turn: Promise<Void>) async throws {
        let timer = loop.promise(turn, fulfilledAt: loop.now.advanced(by: Self.startDelayMax), with: ())
        defer { timer.cancel() }
        try await turn.wait()
    }
}
