import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// Records the start of steps that run for about a second, so that `patched` knows after a crash that the run had
/// reached them. Most steps end sooner and cost no entry. One timer serves all runs of a node, and only while steps run.
final class SlowSteps: Sendable {
    private struct Watched {
        weak var execution: RunExecution?
    }

    /// A step is recorded at the second sweep that finds it running.
    private static let interval = WorkflowLimits.waitAnnouncedAfter / 2

    private let loop: any Loop
    private let watched = Lock<[Watched]>([])

    init(_ loop: any Loop) { self.loop = loop }

    func watch(_ execution: RunExecution) {
        let isFirst = watched.withLock { watched in
            watched.append(Watched(execution: execution))
            return watched.count == 1
        }
        guard isFirst else { return }
        loop.execute { [weak self, loop] in
            _ = loop.schedule(at: loop.now.advanced(by: Self.interval)) { [weak self] in self?.sweep() }
        }
    }

    private func sweep() {
        let due = watched.withLock { exchange(&$0, with: []) }
        loop.executeOnPool { for entry in due { entry.execution?.recordSlowSteps() } }
    }
}

extension RunExecution {
    func watchForSlowSteps() {
        // Flotilla's own workflows use no patches.
        guard !isDryRun, recorded.type.name.utf8.first != UInt8(ascii: "$") else { return }
        environment.context.slowSteps.watch(self)
    }

    fileprivate func recordSlowSteps() {
        let (slow, idleAt, hasMore) = state.withLock { state in
            let (slow, hasMore) = state.scheduler.takeSlowSteps()
            let position = state.idlePosition
            let idleAt = state.idle.sweep(at: position)
            state.isWatched = hasMore || state.idle.isPending
            return (slow, idleAt, state.isWatched)
        }
        if let idleAt { recordIdlePosition(idleAt) }
        for step in slow where recorded.begunAt(of: step) == nil {
            submit(.recordProgress(address, step, attempt: 1, value: []))
        }
        if hasMore { watchForSlowSteps() }
    }
}
