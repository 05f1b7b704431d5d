package import FlotillaValues

/// The answers of several shards to one question, put together by their form: lists follow each other, numbers are
/// added, of two moments the earlier counts, and what holds for one holds for all.
package struct MergedAnswer: Sendable {
    /// The place of an element in a node's list.
    private struct Rank: Comparable {
        /// Lists are sorted by the first of these members that their elements have. Times compare as text.
        private static let keys = ["name", "startedAt", "createdAt", "created_at", "destination", "type"]

        private var text: [UInt8] = []
        private var number: Int64 = 0

        init(_ element: JSONText) {
            let members = element.members
            guard let key = Self.keys.first(where: { members[$0] != nil }) else { return }
            text = Array(((try? members[key]?.value)?.text ?? "").utf8)
            if case .integer(let value)? = try? members[key == "type" ? "version" : key]?.value { number = value }
        }

        static func < (one: Rank, other: Rank) -> Bool {
            one.text == other.text ? one.number < other.number : one.text.lexicographicallyPrecedes(other.text)
        }
    }

    package private(set) var members: [String: JSONText] = [:]

    package init() {}

    /// - Parameter shard: each element of a list gets it as a member.
    package mutating func add(_ answer: [String: JSONText], from shard: String) {
        for (name, value) in answer {
            let value = name == "unavailable" ? Self.naming(shard, value) : Self.placed(value, in: shard)
            members[name] = members[name].map { Self.sum($0, value) } ?? value
        }
    }

    /// - Parameters:
    ///   - missing: shards that have not answered.
    ///   - isNewestFirst: how lists were asked for.
    package mutating func finish(missing: [String], isNewestFirst: Bool = false) {
        if !missing.isEmpty {
            let known = members["unavailable"]?.elements ?? []
            members["unavailable"] = .array(known + missing.map(JSONText.string))
        }
        for (name, value) in members where value.isArray && name != "unavailable" {
            let ranked = value.elements.map { (rank: Rank($0), element: $0) }
            members[name] = .array(
                ranked.sorted { isNewestFirst ? $0.rank > $1.rank : $0.rank < $1.rank }.map(\.element))
        }
    }

    /// How many elements from the start of each list are among the first `limit` of all.
    package static func shares(of lists: [[JSONText]], limit: Int, isNewestFirst: Bool) -> [Int] {
        guard lists.reduce(0, { $0 + $1.count }) > limit else { return lists.map(\.count) }
        var shares = lists.map { _ in 0 }
        var heads = lists.map { $0.first.map(Rank.init) }
        for _ in 0..<limit {
            let open = heads.enumerated().compactMap { list, rank in rank.map { (list: list, rank: $0) } }
            guard let next = open.min(by: { isNewestFirst ? $0.rank > $1.rank : $0.rank < $1.rank })?.list else {
                break
            }
            shares[next] += 1
            heads[next] = lists[next].dropFirst(shares[next]).first.map(Rank.init)
        }
        return shares
    }

    private static func placed(_ value: JSONText, in shard: String) -> JSONText {
        guard value.isArray else { return value }
        return .array(
            value.elements.map { element in
                guard element.bytes.first == UInt8(ascii: "{") else { return element }
                return .object(element.members.merging(["shard": .string(shard)]) { known, _ in known })
            })
    }

    /// Clusters of different shards may have the same name.
    private static func naming(_ shard: String, _ clusters: JSONText) -> JSONText {
        .array(clusters.elements.map { .string("\(shard): \((try? $0.value)?.text ?? "")") })
    }

    private static func sum(_ one: JSONText, _ other: JSONText) -> JSONText {
        if one.isArray { return .array(one.elements + other.elements) }
        if one.bytes.first == UInt8(ascii: "{") {
            return .object(one.members.merging(other.members, uniquingKeysWith: sum))
        }
        switch (try? one.value, try? other.value) {
        case (.integer(let one)?, .integer(let other)?):
            return .integer(one.addingReportingOverflow(other).partialValue)
        case (.bool(let one)?, .bool(let other)?): return .bool(one || other)
        case (.string(let one)?, .string(let other)?): return .string(min(one, other))
        case (.null?, _): return other
        case _: return one
        }
    }
}

extension JSONText {
    var isArray: Bool { bytes.first == UInt8(ascii: "[") }
}

/// Where a page of a merged list begins: behind a place in each shard's own list.
package struct MergedPlace: Hashable, Sendable {
    package struct Part: Hashable, Sendable {
        package var shard: String
        /// As the shard has named it; nil at the beginning.
        package var after: String?
    }

    package private(set) var parts: [Part]

    /// The beginning.
    package init(of shards: [String]) { parts = shards.map { Part(shard: $0) } }

    /// - Returns: nil unless the text is what a page has named.
    package init?(_ text: String, shards: [String]) {
        guard let bytes = Base64URL.decode(text), case .array(let elements)? = try? JSONValue(parsing: bytes) else {
            return nil
        }
        parts = []
        for element in elements {
            guard case .array(let pair) = element, pair.count == 2, let shard = pair[0].text, shards.contains(shard),
                pair[1] == .null || pair[1].text != nil, !parts.contains(where: { $0.shard == shard })
            else { return nil }
            parts.append(Part(shard: shard, after: pair[1].text))
        }
        if parts.isEmpty { return nil }
    }

    package func after(in shard: String) -> String? { parts.first { $0.shard == shard }?.after }

    /// The next page goes on there for this shard; nil where it has told all.
    package mutating func move(_ shard: String, to next: String?) {
        parts.removeAll { $0.shard == shard }
        if let next { parts.append(Part(shard: shard, after: next)) }
    }

    package var text: String {
        let elements = parts.map { JSONValue.array([.string($0.shard), $0.after.map(JSONValue.string) ?? .null]) }
        return Base64URL.encode(JSONValue.array(elements).canonicalBytes)
    }
}
