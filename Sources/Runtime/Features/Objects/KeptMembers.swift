import FlotillaValues

/// Keeps the members of an object's state that this code's type lacks. Newer code has added them, and will run again after
/// a rolling deploy or a rollback.
///
/// The members of the state itself are always kept. Those of a nested value are kept while no method changes that value,
/// because a changed value may be another one that took its place.
struct KeptMembers {
    /// The recorded state, and the same state as this code sees it.
    var recorded: JSONText
    var decoded: JSONText

    /// Returns a method's new state with the members.
    func added(to state: JSONText) -> JSONText {
        let restored = Self.restore(state, recorded, decoded)
        guard state.canonical != decoded.canonical, state.isObject, recorded.isObject else { return restored }
        let (known, present) = (decoded.members, restored.members)
        var members = restored.orderedMembers
        for (index, member) in recorded.orderedMembers.enumerated()
        where known[member.key] == nil && present[member.key] == nil {
            members.insert(member, at: min(index, members.count))
        }
        return JSONText(ordered: members)
    }

    /// Replaces each part of `new` that equals its part of `decoded` with that of `recorded`.
    private static func restore(_ new: JSONText, _ recorded: JSONText, _ decoded: JSONText) -> JSONText {
        let seen = decoded.canonical
        if recorded.canonical == seen { return new }
        if new.canonical == seen { return recorded }
        if new.isObject, recorded.isObject, decoded.isObject {
            let (before, known) = (recorded.members, decoded.members)
            return JSONText(
                ordered: new.orderedMembers.map { name, value in
                    guard let before = before[name], let known = known[name] else { return (name, value) }
                    return (name, restore(value, before, known))
                })
        }
        guard new.isArray, recorded.isArray, decoded.isArray else { return new }
        let (before, known) = (recorded.elements, seen.elements)
        guard before.count == known.count else { return new }
        var originals = Dictionary(grouping: before.indices) { known[$0] }.mapValues { $0[...] }
        return .array(
            new.elements.map { element in originals[element.canonical]?.popFirst().map { before[$0] } ?? element })
    }
}

extension JSONText {
    fileprivate var isObject: Bool { bytes.first == UInt8(ascii: "{") }
    fileprivate var isArray: Bool { bytes.first == UInt8(ascii: "[") }
}
