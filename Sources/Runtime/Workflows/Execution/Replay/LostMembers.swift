import FlotillaValues

/// The members of a recorded value that the code's type ignores. They are found by encoding the decoded value again.
///
/// Decoders ignore unknown members and default missing ones, so a renamed field decodes without an error.
package struct LostMembers {
    /// The paths of the members, such as `items[].cents`.
    package private(set) var paths: [String] = []
    /// The first of them that seems renamed: it stands beside a member that the record lacks, and that is empty.
    package private(set) var renamed: (from: String, to: String)?
    /// The first of them that stands beside any member that the record lacks.
    private(set) var replaced: String?

    /// Returns nil if no member that holds data is lost.
    package init?(recorded: [UInt8], decoded: [UInt8]) {
        guard recorded != decoded, let recorded = try? JSONValue(parsing: recorded),
            let decoded = try? JSONValue(parsing: decoded)
        else { return nil }
        compare([recorded], [decoded], at: "")
        if paths.isEmpty { return nil }
    }

    /// Whether a value can have members at all.
    package static func arePossible(in json: [UInt8]) -> Bool { json.contains(UInt8(ascii: "{")) }

    /// Compares all values at one path together, because a set may have another order.
    private mutating func compare(_ recorded: [JSONValue], _ decoded: [JSONValue], at path: String) {
        let (old, new) = (Contents(recorded), Contents(decoded))
        if !old.elements.isEmpty { compare(old.elements, new.elements, at: path + "[]") }
        guard new.hasObject else { return }
        let prefix = path.isEmpty ? "" : path + "."
        let added = new.members.filter { old.members[$0.key] == nil }.sorted { $0.key < $1.key }
        let addedValues = Set(added.map { Self.data(in: $0.value) })
        // An added member that holds data shows that the decoder has migrated the value, or has a default.
        let filledKinds = Set(addedValues.flatMap(\.keys).filter { !$0.isEmpty }.map(\.emptied))
        for (name, values) in old.members.sorted(by: { $0.key < $1.key }) {
            if let others = new.members[name] {
                compare(values, others, at: prefix + name)
                continue
            }
            // An alias has carried the values to their new name.
            guard !addedValues.contains(Self.data(in: values)),
                let value = values.first(where: { $0 != $0.emptied || filledKinds.contains($0) })
            else { continue }
            paths.append(prefix + name)
            if !added.isEmpty { replaced = replaced ?? prefix + name }
            guard renamed == nil, filledKinds.isEmpty,
                let other = added.first(where: { $0.value[0].isDefault(for: value) })
            else { continue }
            renamed = (prefix + name, prefix + other.key)
        }
    }

    /// Counts each value. One side may leave empty values out.
    private static func data(in values: [JSONValue]) -> [JSONValue: Int] {
        let filled = values.filter { $0 != $0.emptied }
        return Dictionary(filled.isEmpty ? Set(values).map { ($0, 1) } : filled.map { ($0, 1) }, uniquingKeysWith: +)
    }

    private struct Contents {
        var members: [String: [JSONValue]] = [:]
        var elements: [JSONValue] = []
        var hasObject = false

        init(_ values: [JSONValue]) {
            for value in values {
                if case .array(let own) = value { elements += own }
                guard case .object(let own) = value else { continue }
                hasObject = true
                for (name, member) in own { members[name, default: []].append(member) }
            }
        }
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
        if text.flatMap(Double.init) != nil { return value.text.flatMap(Double.init) != nil }
        return self == .null || emptied == value.emptied || self == .string("") && value.text != nil
    }

    /// Go's defaults include a struct of empty members, and the first moment of the year 1.
    fileprivate var isEmpty: Bool {
        if case .object(let members) = self { return members.values.allSatisfy(\.isEmpty) }
        // Decimal numbers are often written as strings.
        return self == emptied || text.flatMap(Double.init) == 0
    }
}
