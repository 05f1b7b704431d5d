import FlotillaFleet
import FlotillaValues

// How many instances a service has where its blueprint names a range.

extension ServicePlanner {
    /// Instances that are busier than the upper share get help, and those below the lower one are too many. In between nothing
    /// changes, and after a change each is about in the middle.
    private static let busy = (lower: 0.4, middle: 0.6, upper: 0.8)
    /// A change has to show in what instances say before the next one.
    private static let sizeInterval: Duration = .seconds(10)

    /// - Returns: whether there are to be more or fewer.
    mutating func resize(_ release: ServiceRelease) -> Bool {
        let spec = release.described
        guard let most = spec.instancesMost, release.isDone else { return false }
        let due =
            observation.time(of: ServiceObservation.Moment(time: release.sizedAt))
            + Self.sizeInterval.clampedNanoseconds
        guard due <= observation.now else {
            look(at: due)
            return false
        }
        let ready = draft.instances(of: spec.name).filter { $0.phase == .ready }
        let loads = ready.compactMap { observation.outcomes[$0.number]?.load }
        // Those that have not said anything yet may be all that was lacking.
        guard !loads.isEmpty, ready.count == loads.count else { return false }
        let work = loads.reduce(0) { $0 + min(max($1, 0), 1) }
        let load = work / Double(loads.count)
        if loads.count != release.wanted.instances {
            // A service that has outgrown the fleet can still shrink.
            guard loads.count < release.wanted.instances, load < Self.busy.lower,
                draft.instances(of: spec.name).count == ready.count, board.place(for: release.wanted) == nil
            else { return false }
        }
        guard load > Self.busy.upper || load < Self.busy.lower else { return false }
        let size = min(max(Int((work / Self.busy.middle).rounded(.up)), spec.instances), most)
        guard size != release.wanted.instances else { return false }
        let percent = Int((load * 100).rounded())
        return emit(
            .resize(service: spec.name, instances: size, reason: "\(loads.count) instances were busy for \(percent) %"))
    }
}
