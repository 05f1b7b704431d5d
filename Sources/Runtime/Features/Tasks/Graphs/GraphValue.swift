import FlotillaValues

/// JSON on its way from one task to another. Unlike `JSONValue`, it keeps all digits of its numbers.
enum GraphValue: Hashable, Sendable {
    case scalar(JSONText)
    case array([GraphValue])
    /// By the UTF-8 of the keys, because Swift's strings treat differently composed characters as equal.
    case object([[UInt8]: GraphValue])

    static let null = GraphValue.scalar(.null)

    init(_ document: JSONText) throws(JSONError) {
        var parser = JSONParser<GraphValue>(bytes: document.bytes)
        self = try parser.document()
    }

    init(_ value: JSONValue) {
        switch value {
        case .array(let elements): self = .array(elements.map { GraphValue($0) })
        case .object(let members): self.init(members: members.map { ($0, GraphValue($1)) })
        default: self = .scalar(JSONText(value))
        }
    }

    var document: JSONText {
        switch self {
        case .scalar(let text): return text
        case .array(let elements): return .array(elements.map(\.document))
        case .object(let members):
            // Only a duplicate key throws, and a dictionary has none.
            return (try? JSONText(members: members.map { (String(decoding: $0, as: UTF8.self), $1.document) })) ?? .null
        }
    }

    /// The part that a path of keys and indexes leads to; nil if there is none.
    func part(at path: [String]) -> GraphValue? {
        var value = self
        for name in path {
            switch value {
            case .object(let members):
                guard let member = members[Array(name.utf8)] else { return nil }
                value = member
            case .array(let elements):
                guard let position = Int(name), elements.indices.contains(position) else { return nil }
                value = elements[position]
            case .scalar: return nil
            }
        }
        return value
    }

    /// Replaces each reference in a template.
    static func filling<Failure: Error>(
        _ template: JSONValue, _ resolve: (GraphReference) throws(Failure) -> GraphValue
    ) throws(Failure) -> GraphValue {
        if let reference = GraphReference(template) { return try resolve(reference) }
        switch template {
        case .array(let elements):
            var filled: [GraphValue] = []
            for element in elements { filled.append(try filling(element, resolve)) }
            return .array(filled)
        case .object(let members):
            var filled: [[UInt8]: GraphValue] = [:]
            // Sorted, so that every replay meets the same error first.
            for (key, member) in members.sorted(by: { $0.key < $1.key }) {
                filled[Array(key.utf8)] = try filling(member, resolve)
            }
            return .object(filled)
        default: return GraphValue(template)
        }
    }
}

extension GraphValue: JSONOutput {
    init(_ scalar: JSONValue, digits: String?) { self = .scalar(JSONText(scalar, digits: digits)) }
    init(elements: [GraphValue]) { self = .array(elements) }

    init(members: [(key: String, value: GraphValue)]) {
        self = .object(Dictionary(members.map { (Array($0.key.utf8), $0.value) }) { $1 })
    }
}
