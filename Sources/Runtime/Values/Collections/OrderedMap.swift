/// A sorted map in pieces, for keys that mostly come in ascending order and go from anywhere: a change touches one small
/// piece, so that a million members cost a change no more than a thousand do.
@usableFromInline
package struct OrderedMap<Key: Comparable & Sendable, Value: Sendable>: Sendable {
    @usableFromInline
    package typealias Element = (key: Key, value: Value)

    /// A piece of twice as many members is cut in two.
    @inlinable
    static var pieceCount: Int { 256 }

    /// In ascending order; none of them is empty.
    @usableFromInline var pieces: [[Element]] = []
    @usableFromInline package internal(set) var count = 0

    @inlinable
    package var first: Element? { pieces.first?.first }

    @inlinable
    package subscript(key: Key) -> Value? {
        let piece = piece(of: key)
        guard piece < pieces.count else { return nil }
        let place = place(of: key, in: pieces[piece])
        return pieces[piece][place].key == key ? pieces[piece][place].value : nil
    }

    /// Adds a member.
    @inlinable
    package mutating func insert(_ value: Value, for key: Key) {
        count += 1
        let piece = piece(of: key)
        if piece < pieces.count {
            let place = place(of: key, in: pieces[piece])
            precondition(pieces[piece][place].key != key, "\(key) is in the map already")
            pieces[piece].insert((key, value), at: place)
            if pieces[piece].count >= 2 * Self.pieceCount { cut(piece) }
        } else if pieces.isEmpty || pieces[piece - 1].count >= Self.pieceCount {
            pieces.append([(key, value)])
        } else {
            pieces[piece - 1].append((key, value))
        }
    }

    /// Changes a member in its place, if there is one.
    @inlinable
    package mutating func update(_ key: Key, _ body: (inout Value) -> Void) {
        let piece = piece(of: key)
        guard piece < pieces.count else { return }
        let place = place(of: key, in: pieces[piece])
        if pieces[piece][place].key == key { body(&pieces[piece][place].value) }
    }

    /// Adds many new members. Takes time in proportion to the map: not for a loop.
    @inlinable
    package mutating func insert(all keys: [Key]) where Value == Void {
        var keys = keys + pieces.joined().map { $0.key }
        keys.sort()
        self = OrderedMap(sorted: keys.lazy.map { (key: $0, value: ()) })
    }

    /// - Returns: the value that the key had; nil if it is not in the map.
    @discardableResult
    @inlinable
    package mutating func remove(_ key: Key) -> Value? {
        let piece = piece(of: key)
        guard piece < pieces.count else { return nil }
        let place = place(of: key, in: pieces[piece])
        guard pieces[piece][place].key == key else { return nil }
        count -= 1
        let value = pieces[piece].remove(at: place).value
        if pieces[piece].isEmpty {
            pieces.remove(at: piece)
        } else if piece > 0, pieces[piece - 1].count + pieces[piece].count <= Self.pieceCount / 2 {
            // A few members that outlive their neighbors must not keep a whole piece each.
            let members = pieces.remove(at: piece)
            pieces[piece - 1] += members
        }
        return value
    }

    /// Up to `limit` members in their order, from the first behind `key` on.
    @inlinable
    package func elements(after key: Key, limit: Int) -> [Element] {
        var found: [Element] = []
        for piece in pieces[piece(of: key)...] {
            for element in piece[(found.isEmpty ? place(of: key, in: piece) : 0)...] where element.key > key {
                guard found.count < limit else { return found }
                found.append(element)
            }
        }
        return found
    }

    /// Up to `limit` members whose keys are in `range`, in their order.
    @inlinable
    package func elements(in range: ClosedRange<Key>, limit: Int) -> [Element] {
        var found: [Element] = []
        for piece in pieces[piece(of: range.lowerBound)...] {
            for element in piece[place(of: range.lowerBound, in: piece)...] {
                guard found.count < limit, element.key <= range.upperBound else { return found }
                found.append(element)
            }
        }
        return found
    }

    /// Up to `limit` members against their order, from the last before `key` on.
    @inlinable
    package func elements(before key: Key, limit: Int) -> [Element] {
        var found: [Element] = []
        for piece in pieces[..<min(pieces.count, piece(of: key) + 1)].reversed() {
            for element in piece.reversed() where element.key < key {
                guard found.count < limit else { return found }
                found.append(element)
            }
        }
        return found
    }

    /// About how many keys are at least `low` and below `high`. It is exact for a range within two pieces.
    @inlinable
    package func estimatedCount(from low: Key, below high: Key) -> Int {
        let (first, last) = (piece(of: low), piece(of: high))
        guard first < pieces.count else { return 0 }
        let start = place(of: low, in: pieces[first])
        let end = last < pieces.count ? place(of: high, in: pieces[last]) : 0
        guard first < last else { return end - start }
        return pieces[first].count - start + (last - first - 1) * count / pieces.count + end
    }

    /// All members in their order. Takes time in proportion to the map: not for a loop.
    @inlinable
    package var elements: [Element] { pieces.flatMap(\.self) }

    @inlinable
    mutating func cut(_ piece: Int) {
        let rest = Array(pieces[piece][Self.pieceCount...])
        // A new array, because the old one would keep twice the capacity that it needs.
        pieces[piece] = Array(pieces[piece][..<Self.pieceCount])
        pieces.insert(rest, at: piece + 1)
    }

    /// The piece that has the key, or would: the first whose last key is not below it.
    @inlinable
    func piece(of key: Key) -> Int {
        binarySearch(pieces.count) { pieces[$0][pieces[$0].count - 1].key < key }
    }

    /// The first member that is not below the key.
    @inlinable
    func place(of key: Key, in piece: [Element]) -> Int { binarySearch(piece.count) { piece[$0].key < key } }

    @inlinable
    package init() {}

    @inlinable
    package init(sorted members: some RandomAccessCollection<Element>) {
        count = members.count
        pieces = stride(from: 0, to: members.count, by: Self.pieceCount).map {
            Array(members.dropFirst($0).prefix(Self.pieceCount))
        }
    }
}

/// Returns the first number below `count` for which `isBefore` does not hold, or `count`.
@inlinable
package func binarySearch(_ count: Int, _ isBefore: (Int) -> Bool) -> Int {
    var (low, high) = (0, count)
    while low < high {
        let middle = (low + high) / 2
        if isBefore(middle) { low = middle + 1 } else { high = middle }
    }
    return low
}
