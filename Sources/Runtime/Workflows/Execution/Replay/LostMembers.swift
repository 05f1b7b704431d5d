import FlotillaValues

/// The members of a recorded value that the code's type ignores. They are found by encoding the decoded value again.
///
/// Decoders ignore unknown members and default missing ones, so a renamed field decodes without an error.
package struct LostMembers {
    /// The paths of the members, such as `items[].cents`.
    package private(set) var paths: [String] = []
    /// The first of them that seems renamed: it stands beside a member that the record lacks, and that is empty.
    package private(set) var renamed: (from: String, to: String)?

    /// Returns nil if no member that holds data is lost.
    package init?(recorded: [UInt8], decoded: [UInt8]) {
        guard recorded != decoded, let recorded = try? JSONValue(parsing: recorded),
            let decoded = try? JSONValue(parsing: decoded)
        else { return nil }
        compare(recorded, decoded, at: "")
        if paths.isEmpty { return nil }
    }

    /// Whether a value can have members at all.
    package static func arePossible(in json: [UInt8]) -> Bool { json.contains(UInt8(ascii: "{")) }

    private mutating func compare(_ recorded: JSONValue, _ decoded: JSONValue, at path: String) {
        if case .array(let old) = recorded, case .array(let new) = decoded {
            // A set may have another order, so the members of all elements are compared together.
            return compare(Self.union(old), Self.union(new), at: path + "[]")
        }
        guard case .object(let old) = recorded, case .object(let new) = decoded else { return }
        let prefix = path.isEmpty ? "" : path + "."
        let added = new.filter { old[$0.key] == nil }.sorted { $0.key < $1.key }
        let addedValues = Set(added.map(\.value))
        for (name, value) in old.sorted(by: { $0.key < $1.key }) {
            if let other = new[name] {
                compare(value, other, at: prefix + name)
                continue
            }
            // An alias has carried the value to its new name.
            guard value != value.emptied, !addedValues.contains(value) else { continue }
            paths.append(prefix + name)
            // An added member that holds data shows that the decoder has migrated the value.
            guard renamed == nil, addedValues.allSatisfy(\.isEmpty),
                let other = added.first(where: { $0.value.isDefault(for: value) })
            else { continue }
            renamed = (prefix + name, prefix + other.key)
        }
    }

    private static func union(_ values: [JSONValue]) -> JSONValue {
        var (members, elements) = ([String: [JSONValue]](), [JSONValue]())
        for value in values {
            if case .object(let own) = value { for (name, member) in own { members[name, default: []].append(member) } }
            if case .array(let own) = value { elements += own }
        }
        if !members.isEmpty { return .object(members.mapValues(union)) }
        return elements.isEmpty ? values.first { !$0.isEmpty } ?? values.first ?? .null : .array(elements)
    }
}

extension JSONValue {
    /// The empty value of the same kind, which decoders use as a default.
    fileprivate var emptied: JSONValue {
        switch self {
        case .null: .null
        case .bool: .bool(false)
        case .integer, .unsigned, .number: .integer(0)
        case .string(let text): .string(Self.isTime(text) ? Self.zeroTime : "")
        case .array: .array([])
        case .object: .object([:])
        }
    }

    private static let zeroTime = "0001-01-01T00:00:00Z"

    private static func isTime(_ text: String) -> Bool {
        let digits = UInt8(ascii: "0")...UInt8(ascii: "9")
        return text.utf8.lazy.map { digits.contains($0) ? digits.lowerBound : $0 }.starts(with: "0000-00-00T".utf8)
    }

    /// Whether this empty value can be the default of a member that held another value.
    fileprivate func isDefault(for value: JSONValue) -> Bool {
        self == .null || emptied == value.emptied || self == .string("") && value.text != nil
    }

    /// Go's defaults include a struct of empty members, and the first moment of the year 1.
    fileprivate var isEmpty: Bool {
        if case .object(let members) = self { return members.values.allSatisfy(\.isEmpty) }
        return self == emptied
    }
}
