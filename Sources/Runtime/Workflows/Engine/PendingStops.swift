package import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

/// The runs that bulk operations are about to pause or end. They take no worker and send no job request, because they
/// would otherwise get each slot that the operation frees. An entry expires, so a lost operation blocks nothing.
package final class PendingStops: Sendable {
    fileprivate struct Selection {
        var order: BulkOrder
        var ids: Set<String>?
        var since: MonotonicTime

        func includes(_ run: Run, _ key: RunKey) -> Bool {
            ids?.contains(key.workflowID.text) != false && !order.sparesObject(ofType: run.type.name)
                && order.verdict(on: run, key) == .due
        }
    }

    package static let lifetime: Duration = .seconds(5)
    /// The key is `BulkOrder.sender`.
    private let selections = Lock<[String: Selection]>([:])
    /// The start of this process, while an announcement to its predecessor may be missing. All older runs count as selected.
    package let unknownBefore = Lock<Int64?>(nil)
    /// The first such run that asks fulfills this.
    package let hasOlderRun = Promise<Void>()

    package func add(_ order: BulkOrder, ids: [String]?, at now: MonotonicTime) {
        _ = active(at: now)
        selections.withLock { $0[order.sender] = Selection(order: order, ids: ids.map(Set.init), since: now) }
    }

    package func needsRenewal(_ order: BulkOrder, at now: MonotonicTime) -> Bool {
        selections.withLock { $0[order.sender] }.map { $0.since.duration(to: now) > Self.lifetime / 4 } ?? true
    }

    /// Removes the expired entries, and returns the others.
    fileprivate func active(at now: MonotonicTime) -> [Selection] {
        selections.withLock { selections in
            guard !selections.isEmpty else { return [] }
            selections = selections.filter { $0.value.since.duration(to: now) < Self.lifetime }
            return Array(selections.values)
        }
    }
}

extension EngineEnvironment {
    package func hasPendingStop(_ key: RunKey) async throws -> Bool {
        let selections = context.pendingStops.active(at: loop.now)
        guard !selections.isEmpty else { return false }
        return try await withMachine { machine in
            machine.state.runs.read(key) { run in
                // The execution may not know yet that the stop has come.
                run.status != .running || selections.contains { $0.includes(run, key) }
            } == true
        }
    }
}

extension RunExecution {
    /// An unreadable group counts as a stop, because it ends this execution too.
    package var hasPendingStop: Bool {
        get async {
            let stops = environment.context.pendingStops
            guard recorded.startedAt < stops.unknownBefore.withLock({ $0 }) ?? .min, supportsRecall else {
                return (try? await environment.hasPendingStop(key)) ?? true
            }
            stops.hasOlderRun.fulfill(())
            return true
        }
    }

    /// Waits until the run is stopped, which cancels this task, or until it is not selected any more.
    package func awaitPendingStop() async throws {
        var delay = Duration.milliseconds(10)
        while await hasPendingStop {
            try await environment.loop.sleep(for: delay)
            delay = min(delay * 2, .milliseconds(500))
        }
    }
}
