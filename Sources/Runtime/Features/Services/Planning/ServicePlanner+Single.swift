import FlotillaFleet
import FlotillaRaft
import FlotillaValues

extension ServicePlanner {
    /// One at most: the next begins when the former has certainly ended.
    mutating func settleSingle(_ release: ServiceRelease, _ instances: [ServiceInstance]) {
        let spec = release.wanted
        let others = instances.filter { $0.phase != .failed }
        var failed = instances.filter { $0.phase == .failed }
        while failed.count > (others.isEmpty ? 1 : 0), let last = failed.popLast() {
            emit(.forget(instance: last.number))
        }
        guard !others.isEmpty else { return begin(release, after: failed.first) }
        // Several were wanted before. One that needs no lease to run cannot stay.
        let kept = others.first { $0.lease != nil && $0.isLiving }
        for instance in others where instance.isLiving && instance != kept { stop(instance, "only one is to run") }
        guard let kept, others.count == 1 else {
            let nodes = Set(others.map(\.node)).sorted().map(\.description).joined(separator: ", ")
            troubles[spec.name] = "it has to end on \(nodes) first"
            return
        }
        if observation.lost.contains(kept.node) {
            troubles[spec.name] = "\(kept.node) is lost, and may run it until its lease has ended"
        } else if let reason = reasonToMove(kept, release) {
            // Where nothing could take its place it goes on.
            if release.isDone || release.cause != .rollback, let wait = awaited(byFirstOf: release) {
                troubles[spec.name] = "\(reason), and \(wait)"
                return
            }
            if misplacement(kept, release) == nil, awaitsDependencies(release, among: [kept]) { return }
            let next = release.spec(running: revisionToPlace(release, among: []))
            if hasPlace(for: next, without: kept, because: reason) { stop(kept, reason) }
        } else if kept.phase == .starting {
            troubles[spec.name] = kept.trouble.isEmpty ? nil : kept.trouble
        } else {
            finish(release, [kept])
        }
    }

    private func reasonToMove(_ instance: ServiceInstance, _ release: ServiceRelease) -> String? {
        if instance.revision != release.revision, !release.isPaused { return release.replacementReason }
        return misplacement(instance, release)
    }

    private mutating func begin(_ release: ServiceRelease, after failed: ServiceInstance?) {
        if let failed, !isDue(failed) { return }
        if let reason = awaited(byFirstOf: release) {
            troubles[release.wanted.name] = reason
            return
        }
        _ = placeMissing(
            release, revision: revisionToPlace(release, among: []), lease: observation.failureTimeout, replacing: failed
        )
    }
}
