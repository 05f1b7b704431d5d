import FlotillaValues
import FlotillaWorkflows

/// The members of an object's state that this code's type lacks. They stay in the recorded state, because newer code has
/// added them and will run again after a rolling deploy or a rollback.
struct KeptMembers {
    private var own: [String: JSONText] = [:]
    private var nested: [String: KeptMembers] = [:]
    /// The name of a list whose elements have such members. They cannot be kept, because a method may move elements.
    private(set) var list: String?

    var isEmpty: Bool { own.isEmpty && nested.isEmpty }

    /// - Parameter decoded: the recorded state, decoded and encoded again.
    init(recorded: JSONText, decoded: JSONText) {
        guard recorded != decoded, recorded.isObject, decoded.isObject else { return }
        let (old, new) = (recorded.members, decoded.members)
        // A decoder that changes other members migrates the value, and would do so again if the old member stayed.
        var isMigrated = new.contains { old[$0.key] == nil && (try? $0.value.value)?.isEmpty != true }
        for (name, value) in old.sorted(by: { $0.key < $1.key }) where new[name] != value {
            guard let other = new[name] else {
                if (try? value.value)?.isEmpty != true { own[name] = value }
                continue
            }
            if value.isObject {
                let inner = KeptMembers(recorded: value, decoded: other)
                if !inner.isEmpty { nested[name] = inner }
                list = list ?? inner.list
            } else if value.bytes.first == UInt8(ascii: "[") {
                if LostMembers(recorded: value.bytes, decoded: other.bytes) != nil { list = list ?? name }
            } else {
                isMigrated = true
            }
        }
        if isMigrated { own = [:] }
    }

    /// Adds the members to a new state, except where a method has removed the value that held them.
    func added(to state: JSONText) -> JSONText {
        guard !isEmpty, state.isObject else { return state }
        var members = state.members.merging(own) { changed, _ in changed }
        for (name, inner) in nested { members[name] = members[name].map(inner.added) }
        return .object(members)
    }
}

extension JSONText {
    fileprivate var isObject: Bool { bytes.first == UInt8(ascii: "{") }
}
