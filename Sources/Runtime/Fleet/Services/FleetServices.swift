package import FlotillaRaft
import FlotillaValues

/// What the management group keeps of services: what is wanted, and what runs where.
package struct FleetServices: Sendable {
    /// By name.
    package var blueprints: [String: Blueprint] = [:]
    /// By service.
    package var releases: [String: ServiceRelease] = [:]
    /// What each node can run.
    package var offers: [NodeID: ServiceOffer] = [:]
    /// Of all blueprints together: a revision is never used again, also not for a name that was removed.
    package var lastRevision: UInt64 = 0
    package var lastInstance: UInt64 = 0
    /// The highest that a manager has named: nothing of former leaders is carried out.
    package var leaderTerm: UInt64 = 0

    /// By number.
    private var members = BucketedMap<UInt64, ServiceInstance>()
    // Computed: their numbers, ascending.
    private var numbersByNode: [NodeID: [UInt64]] = [:]
    private var numbersByService: [String: [UInt64]] = [:]

    package init() {}

    // MARK: Reading

    package func blueprint(named name: String) -> Blueprint? { blueprints[name] }

    /// As it is wanted now.
    package func spec(of service: String) -> ServiceSpec? { releases[service]?.wanted }

    /// What the instance runs, which may be what ran before.
    /// - Returns: nil for one whose service is not wanted any more.
    package func spec(of instance: ServiceInstance) -> ServiceSpec? {
        releases[instance.service]?.specs[instance.revision]
    }

    /// Ascending by number, as all that follow.
    package func instances(on node: NodeID) -> [ServiceInstance] { instances(numbersByNode[node]) }

    package func instances(of service: String) -> [ServiceInstance] { instances(numbersByService[service]) }

    package var instances: [ServiceInstance] { members.sorted().map(\.value) }

    package var instanceCount: Int { members.count }

    package subscript(instance: UInt64) -> ServiceInstance? { members[instance] }

    /// Where a service can be reached: what is ready and has an address. While a release puts all new instances beside the
    /// old ones only these are meant.
    package func endpoints(of service: String) -> [ServiceInstance] {
        let ready = instances(of: service).filter { $0.phase == .ready && $0.address != nil }
        guard let release = releases[service], !release.isDone, release.wanted.release.strategy == .blueGreen else {
            return ready
        }
        // Instances of a rejected or superseded version may still be ready.
        let trusted = release.former ?? (release.cause == .rollback ? release.revision : nil)
        let numbers = Set(ready.map(\.number))
        let proven = ready.filter { $0.revision == trusted && $0.relieved.map(numbers.contains) != true }
        if !proven.isEmpty { return proven }
        let old = ready.filter { $0.revision != release.revision }
        return old.isEmpty ? ready : old
    }

    /// Nothing was ever said of services.
    package var isEmpty: Bool { lastRevision == 0 && offers.isEmpty }

    private func instances(_ numbers: [UInt64]?) -> [ServiceInstance] { (numbers ?? []).compactMap { members[$0] } }

    // MARK: Instances

    /// - Parameter instance: has a higher number than all others.
    package mutating func add(_ instance: ServiceInstance) {
        members.insert(instance, for: instance.number)
        numbersByNode[instance.node, default: []].append(instance.number)
        numbersByService[instance.service, default: []].append(instance.number)
    }

    /// - Returns: whether there is such an instance, and it changed.
    package mutating func update(_ number: UInt64, _ body: (inout ServiceInstance) -> Void) -> Bool {
        guard let known = members[number] else { return false }
        var changed = known
        body(&changed)
        if changed != known { members.insert(changed, for: number) }
        return changed != known
    }

    package mutating func drop(_ number: UInt64) -> ServiceInstance? {
        guard let dropped = members.remove(number) else { return nil }
        Self.remove(number, from: &numbersByNode[dropped.node])
        Self.remove(number, from: &numbersByService[dropped.service])
        return dropped
    }

    /// Replaces all instances after a restore or a rescue, because their numbers are fencing tokens.
    mutating func beginGeneration(tokenOffset: UInt64) {
        guard tokenOffset > lastInstance else { return }
        (members, numbersByNode, numbersByService) = (BucketedMap(), [:], [:])
        lastInstance = tokenOffset
    }

    private static func remove(_ number: UInt64, from numbers: inout [UInt64]?) {
        numbers?.removeAll { $0 == number }
        if numbers?.isEmpty ?? false { numbers = nil }
    }
}
