import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension WorkflowRouter {
    /// - Parameter version: nil for all.
    package func unregister(_ name: String, version: UInt32?, force: Bool, toQueue queue: String?) async throws {
        if let queue, version != nil || !(1...128).contains(queue.utf8.count) {
            throw WorkflowError(
                .invalidInput, "a queue takes all versions of a workflow, and its name has 1 to 128 bytes")
        }
        let subject = (version.map { "version \($0) of " } ?? "") + "workflow '\(name)'"
        try await core.hosted.group(ManagementState.group).barrier()
        // There are no registrations below `FeatureLevel.release4`.
        guard let known = directory.read({ $0.registrations[ByteText(name)] }),
            version.map(known.versions.contains) != false
        else {
            throw WorkflowError(.notFound, "no worker has registered \(subject); see 'flotilla workflow versions'")
        }
        let (workers, unreachable) = await liveWorkers()
        if let worker = workers.first(where: { $0.has(known, version: version) }) {
            throw WorkflowError(.conflict, "worker '\(worker.name)' still has \(subject); stop its workers first")
        }
        func isMeant(_ other: WorkflowVersion) -> Bool {
            other.type == name && version ?? other.version == other.version
        }
        // Until the node counts as lost, it may know live workers, and its groups would keep the workflow.
        if let node = try await versions().versions.filter(isMeant).flatMap(\.nodes).first(where: unreachable.contains)
        {
            throw WorkflowError(.unavailable, "\(node) does not respond; try again in a moment")
        }
        if let queue { return try await give(known, to: queue) }
        if !force {
            let needed = try await versionUsage().versions.filter { isMeant($0) && !$0.isUnused }
            guard !needed.contains(where: { $0.isIncomplete == true }) else {
                throw WorkflowError(
                    .unavailable, "not all runs and schedules of \(subject) could be counted; try again")
            }
            guard needed.isEmpty else {
                throw WorkflowError(
                    .conflict,
                    "open runs or schedules still need \(subject); see 'flotilla workflow versions', or use --force to park the runs"
                )
            }
        }
        try await core.manage([.unregisterWorkflow(name, version: version)])
        // The groups accept starts until they have heard of it. They keep what the nodes' own code has.
        let deadline = core.loop.now.advanced(by: .seconds(3))
        while core.loop.now < deadline,
            (try? await versions())?.versions.contains(where: { isMeant($0) && !$0.nodes.isEmpty }) == true
        {
            try await core.loop.sleep(for: .milliseconds(50))
        }
    }

    /// One command registers the workflow again, with its versions and the order of its builds.
    private func give(_ known: WorkflowRegistration, to queue: String) async throws {
        var history: [[WorkflowRegistration.Offer]] = known.builds.map {
            [.init(version: known.currentVersion, build: $0)]
        }
        history += [known.versions.map { .init(version: $0) }, known.offers]
        let registrations = history.map { WorkflowRegistration(name: known.name, queue: queue, offers: Set($0)) }
        try await core.manage(
            [.unregisterWorkflow(known.name, version: nil)] + registrations.map { .registerWorkflow($0) })
    }

    /// Refuses a bulk move that every run would refuse.
    func checkKnown(_ target: WorkflowTarget, type: String?) async throws {
        let isKnown: Bool
        if let build = target.build {
            let offers = directory.read { $0.registrations }.values.filter { type ?? $0.name == $0.name }.flatMap(
                \.offers)
            isKnown = offers.contains { $0.build == build && target.version ?? $0.version == $0.version }
        } else {
            isKnown = try await versions().versions.contains {
                type ?? $0.type == $0.type && $0.version == target.version
            }
        }
        guard isKnown else {
            throw WorkflowError(
                .unknownWorkflow, "no node or worker has that version or build; see 'flotilla workflow versions'")
        }
    }
}
