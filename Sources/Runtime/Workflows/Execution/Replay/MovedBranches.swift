import FlotillaRuns
import FlotillaValues

/// Finds a step that a branch of a map is about to repeat, because its record has another branch's name.
///
/// That name holds the map's occurrence and the item's key, as in `map#1[ann]/pay`. The occurrence changes if a map of
/// the same name is added or removed before it. The key changes if the items are encoded differently.
struct MovedBranches {
    private struct Search: Hashable {
        var map: StepKey
        /// The step's key within its branch.
        var step: StepKey
    }

    private struct Found {
        /// A record of this map under a key that it no longer has, or of a keyed step in another branch.
        var orphan: RecordKey?
        /// The records of other maps of this name, by their keys.
        var elsewhere: [String: RecordKey] = [:]
    }

    private struct Map {
        var key: StepKey
        var labels: Set<String>
        /// Nothing but their order tells the branches apart, so they may have been reordered.
        var isAnonymous: Bool
    }

    /// The maps that this replay has started, by the start of their branches' names.
    private var maps: [String: Map] = [:]
    private var searches: [Search: Found] = [:]

    mutating func add(_ key: StepKey, labels: [String], hasItems: Bool) {
        let isAnonymous = !hasItems && labels.enumerated().allSatisfy { Int($1) == $0 }
        maps["\(key)["] = Map(key: key, labels: Set(labels), isAnonymous: isAnonymous)
    }

    /// Returns the unclaimed record that a new step would repeat.
    mutating func record(repeatedBy step: StepKey, among unclaimed: UnclaimedRecords) -> RecordKey? {
        guard !maps.isEmpty else { return nil }
        // A child's record has its branch after this prefix.
        let kind = ChildKey.isStart(step) ? ChildKey.start("") : ""
        let name = step.name.text.dropFirst(kind.count)
        for open in name.indices where name[open] == "[" {
            guard let map = maps[String(name[...open])],
                let (label, rest) = Self.split(name[name.index(after: open)...])
            else { continue }
            let search = Search(map: map.key, step: StepKey(kind + rest, step.occurrence))
            let found =
                searches[search]
                ?? Self.find("\(kind)\(map.key.name)#", map, StepKey(rest, step.occurrence), unclaimed)
            searches[search] = found
            if let record = found.orphan ?? found.elsewhere[label], unclaimed.has(record) { return record }
        }
        return nil
    }

    private static func find(
        _ prefix: String, _ map: Map, _ step: StepKey, _ unclaimed: UnclaimedRecords
    ) -> Found {
        var found = Found()
        for record in unclaimed.steps(startingWith: prefix) where record.key.occurrence == step.occurrence {
            let name = record.key.name.text.dropFirst(prefix.count)
            guard let open = name.firstIndex(of: "["), let (label, rest) = split(name[name.index(after: open)...]),
                rest == step.name.text
            else { continue }
            if UInt64(name[..<open]) != map.key.occurrence {
                found.elsewhere[label] = found.elsewhere[label] ?? record
            } else if step.hasKey && map.isAnonymous
                || !map.labels.contains(label) && !map.labels.contains(where: { $0.hasPrefix(label + "]/") })
            {
                return Found(orphan: record)
            }
        }
        return found
    }

    /// Splits `ann]/pay` into the key and the rest.
    private static func split(_ text: Substring) -> (label: String, rest: String)? {
        let end = text.indices.first { text[$0...].hasPrefix("]/") }
        return end.map { (String(text[..<$0]), String(text[$0...].dropFirst(2))) }
    }
}
