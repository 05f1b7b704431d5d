import FlotillaFleet
import FlotillaRaft
import FlotillaValues

/// The nodes that can take instances, and what each carries while a plan is made.
struct PlacementBoard {
    private struct Place {
        let node: NodeID
        let offer: ServiceOffer
        let services: Set<WorkflowType>
        let labels: [NodeLabel]
        /// Instances that stay, of all services.
        var total = 0
        var processors = 0
        var memory: UInt64 = 0
    }

    /// Ascending by node.
    private var places: [Place]
    private let positions: [NodeID: Int]
    /// Healthy nodes that have no registered service and do not allow programs.
    private let nodesWithoutOffer: Int
    private let allocation: ServiceSettings.Allocation
    /// How many instances of each service that stay are in each place.
    private var counts: [String: [Int]] = [:]
    /// Those that do not stay, and are still there.
    private var leaving: [String: [Int]] = [:]
    /// Services that must not be together, both ways.
    private var apart: [String: Set<String>] = [:]
    /// Which places share the value of a label, by its key.
    private var zones: [String: Zones] = [:]

    private struct Zones {
        /// The value of each place, as a number.
        var numbers: [Int] = []
        var values: [ByteText?] = []
    }

    init(_ state: ManagementState, _ observation: ServiceObservation) {
        let healthy = state.nodes.values.filter { !$0.isDraining && !observation.lost.contains($0.node) }
        let usable = healthy.filter { state.services.offers[$0.node] != nil }
        (nodesWithoutOffer, allocation) = (healthy.count - usable.count, observation.allocation)
        places = usable.sorted { $0.node < $1.node }.map { node in
            let offer = state.services.offers[node.node] ?? ServiceOffer()
            return Place(node: node.node, offer: offer, services: Set(offer.services), labels: node.labels)
        }
        positions = Dictionary(uniqueKeysWithValues: places.enumerated().map { ($1.node, $0) })
    }

    /// - Parameter wishes: of each service, what it is to be apart from.
    mutating func keepApart(_ wishes: [String: [String]]) {
        for (service, others) in wishes {
            for other in others {
                apart[service, default: []].insert(other)
                apart[other, default: []].insert(service)
            }
        }
    }

    // MARK: What is where

    mutating func note(_ instance: ServiceInstance, _ spec: ServiceSpec?, stays: Bool, count: Int = 1) {
        guard let position = positions[instance.node] else { return }
        if stays {
            counts[instance.service, default: Array(repeating: 0, count: places.count)][position] += count
            places[position].total += count
        } else {
            leaving[instance.service, default: Array(repeating: 0, count: places.count)][position] += count
        }
        guard let spec else { return }
        places[position].processors += count * spec.placement.processors
        // Wraps where it is taken away, and back again.
        places[position].memory &+= UInt64(truncatingIfNeeded: count) &* spec.placement.memory
    }

    /// The instances of a service that stay on usable nodes.
    func count(of service: String) -> Int { counts[service]?.reduce(0, +) ?? 0 }

    // MARK: Choosing

    /// Aggressive reconciling would spread packed instances again.
    private func packs(_ spec: ServiceSpec) -> Bool {
        allocation == .binPack && spec.placement.reconciling == .conservative
    }

    /// Why a place is no place for a service.
    enum Obstacle: Int, CaseIterable {
        case notOffered, labels, near, apart, full
    }

    /// - Parameter isThere: whether an instance of it is in the place already, and needs no room.
    private func obstacle(_ spec: ServiceSpec, at position: Int, isThere: Bool) -> Obstacle? {
        if !(spec.type.map(places[position].services.contains) ?? places[position].offer.runsPrograms) {
            return .notOffered
        }
        let wanted = spec.placement
        if !wanted.labels.isEmpty, !wanted.labels.allSatisfy(places[position].labels.contains) { return .labels }
        if !wanted.near.allSatisfy({ (counts[$0]?[position] ?? 0) > 0 }) { return .near }
        for other in apart[spec.name] ?? [] {
            let count = (counts[other]?[position] ?? 0) + (isThere ? 0 : leaving[other]?[position] ?? 0)
            if count > (isThere && other == spec.name ? 1 : 0) { return .apart }
        }
        if isThere { return nil }
        if wanted.processors == 0, wanted.memory == 0 { return nil }
        let place = places[position]
        let offer = place.offer
        if offer.processors > 0, place.processors + wanted.processors > offer.processors { return .full }
        if offer.memory > 0, wanted.memory > 0, place.memory + wanted.memory > offer.memory { return .full }
        return nil
    }

    /// Why an instance cannot stay where it is; nil if it can.
    func objection(to instance: ServiceInstance, _ spec: ServiceSpec) -> Obstacle? {
        positions[instance.node].flatMap { obstacle(spec, at: $0, isThere: true) }
    }

    /// Where another instance of a service is best: few of its kind under one value of the label that it is spread over,
    /// then on one node, then few instances of all kinds. Bin packing prefers many instances instead of the last two.
    /// - Parameters:
    ///   - failures: nodes where it failed, the last one at the end: they come last.
    ///   - target: the only node that is looked at; nil for all.
    mutating func place(
        for spec: ServiceSpec, failures: [NodeID] = [], on target: NodeID? = nil
    ) -> (node: NodeID, reason: String)? {
        let packs = packs(spec)
        let own = packs ? nil : counts[spec.name]
        let groups = spec.placement.spread.map { self.groups(of: spec.name, by: $0) }
        var best: (rank: (Int, Int, Int, Int), position: Int)?
        for position in places.indices where target.map({ $0 == places[position].node }) ?? true {
            let failed = failures.isEmpty ? 0 : 1 + (failures.lastIndex(of: places[position].node) ?? -1)
            let rank = (failed, groups?[position] ?? 0, own?[position] ?? 0, (packs ? -1 : 1) * places[position].total)
            if let best, best.rank <= rank { continue }
            if obstacle(spec, at: position, isThere: false) == nil { best = (rank, position) }
        }
        guard let (rank, position) = best else { return nil }
        var reason =
            packs
            ? "it is the fullest with room: \(-rank.3) of all services"
            : "it has the fewest: \(rank.2) of \(spec.name), \(rank.3) of all services"
        if let spread = spec.placement.spread {
            let value = value(of: spread, at: position)?.text ?? "none"
            reason += ", \(rank.1) of \(spec.name) in \(spread)=\(value)"
        }
        return (places[position].node, reason)
    }

    /// The more, the sooner one of them ends there where one is too many.
    mutating func crowd(of spec: ServiceSpec, on node: NodeID) -> (group: Int, node: Int, total: Int) {
        guard let position = positions[node] else { return (.max, 0, 0) }
        let group = spec.placement.spread.map { self.groups(of: spec.name, by: $0)[position] } ?? 0
        if packs(spec) { return (group, 0, -places[position].total) }
        return (group, counts[spec.name]?[position] ?? 0, places[position].total)
    }

    /// The move of one instance that makes a service more even.
    /// - Parameter byLoad: or the nodes' load, where the service is even already.
    mutating func evening(of spec: ServiceSpec, byLoad: Bool) -> (from: NodeID, to: NodeID)? {
        guard let own = counts[spec.name] else { return nil }
        let groups = spec.placement.spread.map { self.groups(of: spec.name, by: $0) }
        let numbers = spec.placement.spread.map { self.zones(by: $0).numbers }
        let targets = places.indices.filter { obstacle(spec, at: $0, isThere: false) == nil }
        var best: (gain: (Int, Int, Int), from: Int, to: Int)?
        for from in places.indices where own[from] > 0 {
            for to in targets where to != from {
                var gain = (0, 0, 0)
                if let groups, let numbers, numbers[from] != numbers[to] {
                    gain.0 = groups[from] - groups[to] - 1
                } else if own[from] != own[to] + 1 {
                    gain.1 = own[from] - own[to] - 1
                } else if byLoad {
                    gain.2 = places[from].total - places[to].total - 1
                }
                if gain > (0, 0, 0), best.map({ $0.gain < gain }) ?? true { best = (gain, from, to) }
            }
        }
        return best.map { (places[$0.from].node, places[$0.to].node) }
    }

    /// How many instances of a service are in all places that share the label's value with each.
    private mutating func groups(of service: String, by label: String) -> [Int] {
        let zones = zones(by: label)
        guard let own = counts[service] else { return Array(repeating: 0, count: places.count) }
        var sums = Array(repeating: 0, count: zones.values.count)
        for (number, count) in zip(zones.numbers, own) { sums[number] += count }
        return zones.numbers.map { sums[$0] }
    }

    private mutating func zones(by label: String) -> Zones {
        if let known = zones[label] { return known }
        var (found, numbers) = (Zones(), [ByteText?: Int]())
        for place in places {
            let value = place.labels.first { $0.key == ByteText(label) }?.value
            if numbers[value] == nil {
                numbers[value] = found.values.count
                found.values.append(value)
            }
            found.numbers.append(numbers[value] ?? 0)
        }
        zones[label] = found
        return found
    }

    private func value(of label: String, at position: Int) -> ByteText? {
        zones[label].flatMap { $0.values[$0.numbers[position]] }
    }

    /// Why there is no place, in words.
    func whyNone(_ spec: ServiceSpec) -> String {
        let found =
            places.indices.map { obstacle(spec, at: $0, isThere: false) }
            + [Obstacle?](repeating: .notOffered, count: nodesWithoutOffer)
        guard !found.isEmpty else { return "no node is available: all are lost or drained" }
        let words = Obstacle.allCases.compactMap { obstacle -> String? in
            let count = found.count { $0 == obstacle }
            guard count > 0 else { return nil }
            func nodes(_ singular: String, _ plural: String) -> String {
                count == 1 ? "1 node \(singular)" : "\(count) nodes \(plural)"
            }
            return switch obstacle {
            case .notOffered where spec.program != nil: "\(nodes("does", "do")) not allow programs (see --programs)"
            case .notOffered: "\(nodes("has", "have")) not registered \(spec.name) version \(spec.version)"
            case .labels:
                "\(nodes("lacks", "lack")) \(spec.placement.labels.map(\.description).joined(separator: " or "))"
            case .near: "\(nodes("does", "do")) not run \(spec.placement.near.joined(separator: " and "))"
            case .apart: "\(nodes("runs", "run")) a service that it must be apart from"
            case .full: "\(nodes("has", "have")) too little free CPU or memory"
            }
        }
        return "it cannot be placed: " + words.joined(separator: ", ")
    }
}
