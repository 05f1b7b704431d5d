import FlotillaActors
import FlotillaFleet
import FlotillaRaft
import FlotillaRouting
package import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension WorkflowRouter {
    /// `versions()` with all that needs each version, build and patch. It reads all open runs and schedules.
    package func versionUsage() async throws -> WorkflowVersions {
        let groups = try await workflowGroups()
        // A run that moves between clusters meanwhile can be missed in both.
        let mayMove = groups.count > 1 && core.featureLevel.agreed >= FeatureLevel.release3
        let before = mayMove ? try? await departures() : ""
        async let schedules = try? await listSchedules()
        async let workers = liveWorkers().workers
        let scanned = core.featureLevel.agreed >= FeatureLevel.release4 ? groups : []
        async let scans = inPortions(scanned) { try? await self.perform(CountCodeUsage(), in: $0) }
        var report = VersionReport(known: try await versions(), registrations: directory.read { $0.registrations })
        var missing = Set(await schedules?.unavailable ?? [])
        for (group, usage) in await scans {
            if let usage {
                report.usage = (report.usage ?? [:]).merging(usage) { $0.adding($1) }
            } else {
                missing.insert(directory.name(of: group))
            }
        }
        report.known.unavailable += missing.subtracting(report.known.unavailable).sorted()
        report.schedules = await schedules?.schedules.map(\.schedule)
        report.workers = await workers
        report.isComplete = before != nil && report.schedules != nil && report.known.unavailable.isEmpty
        if mayMove, report.isComplete { report.isComplete = (try? await departures()) == before }
        try Task.checkCancellation()
        return report.result { name, versions in
            // One cluster takes the newest version of a live node.
            if groups.count > 1 || engines.context.route(of: name) != nil { return newestVersion(of: name) }
            return (versions.last { !$0.nodes.isEmpty } ?? versions.last)?.version
        }
    }
}

/// Combines the counts into verdicts.
private struct VersionReport {
    var known: WorkflowVersions
    let registrations: [ByteText: WorkflowRegistration]
    var usage: [String: CodeUsage]?
    var schedules: [Schedule]?
    var workers: [LiveWorker] = []
    var isComplete = false

    func result(currentVersion: (String, [WorkflowVersion]) -> UInt32?) -> WorkflowVersions {
        var result = WorkflowVersions(versions: [], unavailable: known.unavailable)
        for (name, plain) in Dictionary(grouping: known.versions, by: { ByteText($0.type) }).sorted(by: {
            $0.key < $1.key
        }) {
            let current = currentVersion(name.text, plain)
            let versions = plain.map { detailed($0, current: current) }
            result.versions += versions
            result.builds += builds(of: name.text, versions)
            result.patches += patches(of: name.text)
        }
        return result
    }

    private func detailed(_ plain: WorkflowVersion, current: UInt32?) -> WorkflowVersion {
        var version = plain
        let (name, number) = (plain.type, plain.version)
        version.isCurrent = number == current
        version.isIncomplete = isComplete ? nil : true
        version.queued = usage.map { $0[name]?.queued[number] ?? 0 }
        version.pendingStarts = usage.map { $0[name]?.pendingStarts[number] ?? 0 }
        version.schedules = schedules?.count { $0.workflow == name && $0.version ?? current == number }
        if let registration = registrations[ByteText(name)], registration.versions.contains(number) {
            version.queue = registration.queue
            version.workers = workers.filter { $0.has(registration, version: number) }.map(\.name)
        }
        return version
    }

    private func builds(of name: String, _ versions: [WorkflowVersion]) -> [WorkflowBuild] {
        let (registration, pinned) = (registrations[ByteText(name)], usage?[name]?.pinned ?? [:])
        let needed = versions.filter { !$0.isUnused }.map(\.version)
        return Set(pinned.keys).union(registration?.offers.map(\.build) ?? []).subtracting([""]).sorted().map { id in
            var build = WorkflowBuild(type: name, build: id)
            build.runs = pinned[id] ?? 0
            guard let registration else { return build }
            build.workers = workers.filter { $0.build == id && $0.has(registration, version: nil) }.map(\.name)
            let own = registration.offers.filter { $0.build == id }.map(\.version)
            build.isCurrent =
                own.contains(registration.currentVersion)
                && registration.currentBuild(of: registration.currentVersion) ?? id == id
            // Runs that are not pinned need some build with their version, so the newest one counts as needed.
            let isLastResort = own.filter(needed.contains).contains { version in
                let able = registration.offers.filter { $0.version == version }.map(\.build)
                return registration.builds.last(where: able.contains) == id
            }
            build.isUnused = isComplete && build.runs == 0 && !isLastResort
            return build
        }
    }

    private func patches(of name: String) -> [WorkflowPatch] {
        guard let usage = usage?[name] else { return [] }
        return usage.taken.sorted { $0.key < $1.key }.map { id, taken in
            var patch = WorkflowPatch(type: name, patch: id)
            (patch.taken, patch.notTaken) = (taken, usage.notTaken[id] ?? 0)
            patch.unanswered = usage.open - taken - patch.notTaken
            patch.needsOldBranch = !isComplete || taken != usage.open
            return patch
        }
    }
}
