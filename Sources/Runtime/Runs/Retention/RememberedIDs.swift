import FlotillaIO
package import FlotillaValues

/// The workflow IDs whose runs retention has removed, and that cannot be started again until they expire.
///
/// An ID is remembered at its home, and moves with its slot. If its run was removed in another group, that group holds the
/// ID as *undelivered* until the home has confirmed the run's release. A copy shares its pieces with the original.
package struct RememberedIDs: Sendable {
    typealias Fingerprint = RememberedID.Fingerprint

    private(set) var expiries = OrderedMap<Fingerprint, UInt32>()
    /// The same IDs in the order in which they expire.
    private(set) var order = OrderedMap<RememberedID, Void>()
    private var undelivered = OrderedMap<Fingerprint, (run: RunID, expiry: UInt32)>()
    /// The latest expiry of an ID that was forgotten early because of the cap.
    private var cutShortUntil: UInt32 = 0

    package init() {}

    /// The number of IDs that count toward the cap.
    package var count: Int { expiries.count }
    /// The ID that expires first.
    package var first: RememberedID? { order.first?.key }
    /// Whether there is nothing to write to a snapshot.
    var isBlank: Bool { count == 0 && undelivered.count == 0 && cutShortUntil == 0 }

    /// Whether the cap has freed an ID that would otherwise still be remembered.
    /// - Parameter time: in nanoseconds since 1970, like all times here.
    package func isWindowCutShort(at time: Int64) -> Bool { time < RememberedID.time(of: cutShortUntil) }

    package func contains(_ key: RunKey, at time: Int64) -> Bool {
        guard count > 0 || undelivered.count > 0 else { return false }
        let fingerprint = Fingerprint(key)
        return [expiries[fingerprint], undelivered[fingerprint]?.expiry].contains {
            $0.map { time < RememberedID.time(of: $0) } ?? false
        }
    }

    /// If the ID is remembered already, the later expiry counts.
    package mutating func insert(_ id: RememberedID) {
        if let known = expiries[id.fingerprint] {
            guard known < id.expiry else { return }
            remove(id.fingerprint)
        }
        expiries.insert(id.expiry, for: id.fingerprint)
        order.insert((), for: id)
    }

    /// - Returns: whether the ID was there.
    @discardableResult
    mutating func remove(_ fingerprint: Fingerprint) -> Bool {
        guard let expiry = expiries.remove(fingerprint) else { return false }
        order.remove(RememberedID(fingerprint: fingerprint, expiry: expiry))
        return true
    }

    /// Combines the IDs of two groups that become one, which is the home of all of them. Not for a loop.
    /// - Parameter stale: slots whose IDs in `other` are outdated copies.
    package mutating func merge(_ other: RememberedIDs, ignoring stale: Set<Int> = []) {
        for (id, _) in other.order.elements where !stale.contains(id.fingerprint.slot) { insert(id) }
        for (fingerprint, entry) in undelivered.elements + other.undelivered.elements {
            insert(RememberedID(fingerprint: fingerprint, expiry: entry.expiry))
        }
        undelivered = OrderedMap()
        cutShortUntil = max(cutShortUntil, other.cutShortUntil)
    }

    // MARK: Expiry

    /// When `forget` next has something to do; nil for never.
    package func nextDue(cap: Int) -> Int64? { first.map { count > cap ? .min : RememberedID.time(of: $0.expiry) } }

    /// Removes up to `limit` IDs that have expired or exceed the cap.
    /// - Parameter quietUntil: an ID that expires by then is not reported as forgotten early.
    mutating func forget(at time: Int64, cap: Int, limit: Int, quietUntil: UInt32 = 0) {
        for _ in 0..<limit {
            guard let id = first, let due = nextDue(cap: cap), due <= time else { return }
            if time < RememberedID.time(of: id.expiry), id.expiry > quietUntil {
                cutShortUntil = max(cutShortUntil, id.expiry)
            }
            remove(id.fingerprint)
        }
    }

    // MARK: Runs that were removed away from home

    mutating func holdUndelivered(_ id: RememberedID, of run: RunID) {
        undelivered.remove(id.fingerprint)
        undelivered.insert((run, id.expiry), for: id.fingerprint)
    }

    func isUndelivered(_ fingerprint: Fingerprint) -> Bool { undelivered[fingerprint] != nil }

    /// The expiry that the release of `run` brings to its home; nil if its ID is not to be remembered.
    package func undeliveredExpiry(of run: RunID, _ key: RunKey) -> UInt32? {
        guard undelivered.count > 0, let entry = undelivered[Fingerprint(key)], entry.run == run else { return nil }
        return entry.expiry
    }

    mutating func confirmDelivery(of run: RunID, _ key: RunKey) {
        if undeliveredExpiry(of: run, key) != nil { undelivered.remove(Fingerprint(key)) }
    }

    // MARK: Slots that move

    /// The IDs that the next home of a slot must remember. They include undelivered ones, because that home may get no
    /// address for them. Not for a loop.
    func all(in slot: Int) -> [RememberedID] {
        let range = Fingerprint.all(in: slot)
        return expiries.elements(in: range, limit: .max).map { RememberedID(fingerprint: $0.key, expiry: $0.value) }
            + undelivered.elements(in: range, limit: .max).map {
                RememberedID(fingerprint: $0.key, expiry: $0.value.expiry)
            }
    }

    /// Removes up to `limit` IDs of slots that have a new home.
    /// - Returns: whether none are left.
    mutating func removeAll(in slots: [Int], limit: Int) -> Bool {
        var room = limit
        for slot in slots {
            for (fingerprint, _) in expiries.elements(in: Fingerprint.all(in: slot), limit: room + 1) {
                guard room > 0 else { return false }
                remove(fingerprint)
                room -= 1
            }
        }
        return true
    }
}

// MARK: Snapshots

extension RememberedIDs {
    func write(to writer: inout ProtobufWriter) {
        writer.write(ids: expiries.elements.lazy.map { RememberedID(fingerprint: $0.key, expiry: $0.value) }, 1)
        for (fingerprint, entry) in undelivered.elements {
            writer.message(2) { writer in
                writer.write(ids: [RememberedID(fingerprint: fingerprint, expiry: entry.expiry)], 1)
                writer.write(2, entry.run)
            }
        }
        writer.varint(3, UInt64(cutShortUntil))
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init()
        var ids: [RememberedID] = []
        while let field = try reader.next() {
            switch field {
            case 1: ids += try reader.rememberedIDs()
            case 2:
                var inner = try reader.message()
                try readUndelivered(&inner)
            case 3: cutShortUntil = try reader.uint32()
            default: throw reader.unknownField(in: "the remembered IDs")
            }
        }
        guard zip(ids, ids.dropFirst()).allSatisfy({ $0.fingerprint < $1.fingerprint }) else {
            throw WireError(.invalidValue, "the remembered IDs are not in ascending order")
        }
        for id in ids { expiries.insert(id.expiry, for: id.fingerprint) }
        for id in ids.sorted() { order.insert((), for: id) }
    }

    private mutating func readUndelivered(_ reader: inout ProtobufReader) throws(WireError) {
        var (ids, run) = ([RememberedID](), RunID?.none)
        while let field = try reader.next() {
            switch field {
            case 1: ids = try reader.rememberedIDs()
            case 2: run = try reader.withBytes(RunID.init(raw:))
            default: throw reader.unknownField(in: "an undelivered ID")
            }
        }
        guard ids.count == 1, let run else { throw WireError(.invalidValue, "an undelivered ID is incomplete") }
        holdUndelivered(ids[0], of: run)
    }
}
