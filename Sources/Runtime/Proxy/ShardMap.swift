package import FlotillaIO
import FlotillaValues

/// Which shard an id belongs to. It follows from the names and weights of the shards alone, so that any number of
/// proxies agree without asking each other.
package struct ShardMap: Sendable {
    package typealias Member = (name: String, weight: Int)

    package enum Rule: String, CaseIterable, Sendable {
        /// Consistent hashing (Karger et al., Consistent Hashing and Random Trees, 1997): a new shard takes its part
        /// from all others, and no other id moves.
        case ring
        /// The remainder of the id's FNV-1a hash, as programs in Go have it. Nearly all ids move with a new shard.
        case modulo
        /// An id that ends in "-" and a shard's name belongs there; others go by the ring.
        case hint
    }

    /// On the ring, for each unit of weight: the parts of equal shards then differ by some percent.
    package static let pointsPerWeight = 1_024

    package let rule: Rule
    package let members: [Member]
    /// Those that get new ids, for `modulo` in their order.
    private let takers: [String]
    /// Ascending. Each belongs to the shard of this number among `takers`.
    private let points: [(hash: UInt64, taker: Int)]

    /// - Throws: if no shard takes new ids, a name stands there twice, or the rule knows no weights.
    package init(_ members: [Member], by rule: Rule) throws(ProxyError) {
        takers = members.filter { $0.weight > 0 }.map(\.name)
        guard !takers.isEmpty else { throw ProxyError("no shard takes new IDs: give one a weight above 0") }
        if let (twice, _) = members.first(where: { one in members.count { $0.name == one.name } > 1 }) {
            throw ProxyError("\(twice) is listed twice")
        }
        if rule == .modulo, let heavy = members.first(where: { $0.weight > 1 }) {
            throw ProxyError("\(heavy.name):\(heavy.weight): --by modulo does not support weights; use --by ring")
        }
        (self.members, self.rule) = (members, rule)
        var points: [(hash: UInt64, taker: Int)] = []
        for (number, member) in members.filter({ $0.weight > 0 }).enumerated() where rule != .modulo {
            // A heavier shard has the points that it had, and more: it only takes ids, and gives none away.
            var places = SeededGenerator(seed: Self.hash(member.name))
            for _ in 0..<member.weight * Self.pointsPerWeight { points.append((places.next(), number)) }
        }
        let names = takers
        self.points = points.sorted { ($0.hash, names[$0.taker]) < ($1.hash, names[$1.taker]) }
    }

    /// The shard that an id belongs to.
    package func home(of id: String) -> String {
        switch rule {
        case .ring: takers[points[firstPoint(of: id)].taker]
        case .modulo: takers[remainder(of: id)]
        case .hint: hint(in: id)?.name ?? takers[points[firstPoint(of: id)].taker]
        }
    }

    /// The shard that an id belongs to, and then the others that take new ids, each the next on the ring.
    package func order(of id: String) -> [String] {
        switch rule {
        case .ring: return ring(from: id)
        case .modulo:
            let first = remainder(of: id)
            return Array(takers[first...] + takers[..<first])
        case .hint:
            guard let (rest, name) = hint(in: id) else { return ring(from: id) }
            return [name] + ring(from: rest).filter { $0 != name }
        }
    }

    /// Whether any ID belongs to a shard.
    package func hasIDs(in shard: String) -> Bool {
        rule == .hint ? members.contains { $0.name == shard } : takers.contains(shard)
    }

    /// A new id that belongs to a shard.
    /// - Parameter shard: one that takes new ids, or that ids name: what comes after something there is there as well.
    package func newID(in shard: String, at now: WallTime, using generator: inout some RandomNumberGenerator) -> String
    {
        precondition(hasIDs(in: shard), "no ID belongs to \(shard)")
        while true {
            let id = RunID(
                milliseconds: now.nanoseconds / 1_000_000, random: (generator.next(), generator.next())
            ).description
            if rule == .hint { return "\(id)-\(shard)" }
            // As many tries as the shard's part of all ids is small.
            if home(of: id) == shard { return id }
        }
    }

    // MARK: Parts

    /// What an id says of its shard; a name that ends in another one is the longer one.
    private func hint(in id: String) -> (rest: String, name: String)? {
        let name = members.map(\.name).filter { id.hasSuffix("-\($0)") }.max { $0.utf8.count < $1.utf8.count }
        return name.map { (String(id.dropLast($0.count + 1)), $0) }
    }

    private func remainder(of id: String) -> Int { Int(FNV1a32.hash(id) % UInt32(takers.count)) }

    private func ring(from id: String) -> [String] {
        var found: [String] = []
        var index = firstPoint(of: id)
        while found.count < takers.count {
            let name = takers[points[index].taker]
            if !found.contains(name) { found.append(name) }
            index = index + 1 == points.count ? 0 : index + 1
        }
        return found
    }

    private func firstPoint(of id: String) -> Int {
        // FNV alone leaves ids close together that differ in their last letters only.
        var generator = SeededGenerator(seed: Self.hash(id))
        let hash = generator.next()
        var (low, high) = (0, points.count)
        while low < high {
            let middle = (low + high) / 2
            if points[middle].hash < hash { low = middle + 1 } else { high = middle }
        }
        return low == points.count ? 0 : low
    }

    private static func hash(_ text: String) -> UInt64 {
        var hash = StableHash()
        hash.add(text)
        return hash.value
    }
}

/// FNV-1a, 32 bits (Fowler, Noll, Vo), as Go's `fnv.New32a` has it.
package enum FNV1a32 {
    package static func hash(_ text: String) -> UInt32 {
        text.utf8.reduce(0x811C_9DC5) { ($0 ^ UInt32($1)) &* 0x0100_0193 }
    }
}
