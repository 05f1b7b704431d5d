/// A dictionary in pieces: a copy costs one reference, and the first write after it copies one piece only.
///
/// A snapshot holds such a copy while commands go on. With one `Dictionary` the next command would copy all of it on
/// the loop.
@usableFromInline
package struct BucketedMap<Key: Hashable & Comparable & Sendable, Value: Sendable>: Sendable {
    /// Above this average, one bucket is split. The map never rehashes all of its members at once (linear hashing).
    @inlinable
    static var membersPerBucket: Int { 64 }
    /// So many members are compared one after the other: most maps of a run have one or two, and a dictionary of one
    /// takes as much as eight of them.
    @inlinable
    static var fewMax: Int { 8 }

    /// All members, in no order, until there were more than a few.
    @usableFromInline var few: [(key: Key, value: Value)] = []
    /// None until then, and one until there are more members than one holds.
    @usableFromInline var buckets: [[Key: Value]] = []
    @usableFromInline var bucketedCount: UInt32 = 0

    @inlinable
    package var count: Int { buckets.isEmpty ? few.count : Int(bucketedCount) }

    @inlinable
    package init() {}

    @inlinable
    package subscript(key: Key) -> Value? {
        buckets.isEmpty ? place(of: key).map { few[$0].value } : buckets[bucket(of: key)][key]
    }

    @inlinable
    package func contains(_ key: Key) -> Bool {
        buckets.isEmpty ? place(of: key) != nil : buckets[bucket(of: key)][key] != nil
    }

    /// Adds or replaces.
    @inlinable
    package mutating func insert(_ value: Value, for key: Key) {
        if buckets.isEmpty {
            if let place = place(of: key) {
                few[place].value = value
                return
            }
            if few.count < Self.fewMax {
                // Not twice what is needed.
                if few.count == few.capacity { few.reserveCapacity(few.count < 2 ? few.count + 1 : 2 * few.count) }
                few.append((key, value))
                return
            }
        }
        if count >= buckets.count * Self.membersPerBucket { grow() }
        if buckets[bucket(of: key)].updateValue(value, forKey: key) == nil { bucketedCount += 1 }
    }

    /// Changes a member in its place.
    /// - Returns: what `body` returned, or nil if there is no such member.
    @discardableResult
    @inlinable
    package mutating func update<Result, Failure: Error>(
        _ key: Key, _ body: (inout Value) throws(Failure) -> Result
    ) throws(Failure) -> Result? {
        guard !buckets.isEmpty else {
            guard let place = place(of: key) else { return nil }
            return try body(&few[place].value)
        }
        let bucket = bucket(of: key)
        guard let index = buckets[bucket].index(forKey: key) else { return nil }
        return try body(&buckets[bucket].values[index])
    }

    /// - Returns: the member that was removed; nil if there is none.
    @discardableResult
    @inlinable
    package mutating func remove(_ key: Key) -> Value? {
        guard !buckets.isEmpty else { return place(of: key).map { few.remove(at: $0).value } }
        let removed = buckets[bucket(of: key)].removeValue(forKey: key)
        if removed != nil { bucketedCount -= 1 }
        return removed
    }

    /// All members in no order. Takes time in proportion to the map: not for a loop, unless the map is small.
    @inlinable
    package var members: [(key: Key, value: Value)] {
        guard !buckets.isEmpty else { return few }
        var members: [(key: Key, value: Value)] = []
        members.reserveCapacity(count)
        for bucket in buckets {
            for (key, value) in bucket { members.append((key, value)) }
        }
        return members
    }

    /// Calls `body` with every member, in no order, without collecting them.
    @inlinable
    package func visit(_ body: (Key, Value) -> Void) {
        for (key, value) in few { body(key, value) }
        for bucket in buckets {
            for (key, value) in bucket { body(key, value) }
        }
    }

    /// All members by ascending key; see `members`.
    @inlinable
    package func sorted() -> [(key: Key, value: Value)] {
        let members = members
        guard members.count > 1 else { return members }
        // Their places are sorted, since the members are large.
        return members.indices.sorted { members[$0].key < members[$1].key }.map { members[$0] }
    }

    /// Which bucket holds a key differs from process to process; nothing that is replicated may depend on it.
    @inlinable
    func bucket(of key: Key) -> Int {
        guard buckets.count > 1 else { return 0 }
        let (hash, round) = (key.hashValue, roundSize)
        let split = hash & (2 * round - 1)
        return split < buckets.count ? split : hash & (round - 1)
    }

    /// The number of buckets when the current round of splits began: the largest power of two that is not above their count.
    @inlinable
    var roundSize: Int { 1 << (Int.bitWidth - 1 - buckets.count.leadingZeroBitCount) }

    /// The array's subscript would copy each member with its value.
    @inlinable
    func place(of key: Key) -> Int? {
        few.withUnsafeBufferPointer { few in
            guard let members = few.baseAddress else { return nil }
            return few.indices.first { members[$0].key == key }
        }
    }

    @inlinable
    mutating func grow() {
        guard !buckets.isEmpty else {
            buckets = [Dictionary(uniqueKeysWithValues: few.lazy.map { ($0.key, $0.value) })]
            (bucketedCount, few) = (UInt32(few.count), [])
            return
        }
        let next = buckets.count - roundSize
        let members = buckets[next]
        buckets[next] = Dictionary(minimumCapacity: members.count / 2)
        buckets.append(Dictionary(minimumCapacity: members.count / 2))
        for (key, value) in members { buckets[bucket(of: key)][key] = value }
    }
}
