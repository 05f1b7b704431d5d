import FlotillaValues

/// The shape of a JSON value, as JSON Schema (2020-12) tells it.
package indirect enum Schema: Hashable, Sendable, ExpressibleByDictionaryLiteral {
    /// What users made: any JSON.
    case any
    case text
    /// A text that a client chooses as the ID of a new run.
    case newRunID
    /// RFC 3339 in UTC.
    case moment
    /// Such as "30s".
    case duration
    /// A whole number from 0 on.
    case whole
    /// From 1 on.
    case count(Int)
    case number
    case flag
    /// One of some texts.
    case choice([String])
    case list(Schema)
    /// By names that users choose.
    case map(Schema)
    case orNull(Schema)
    /// An object. Members whose name ends in "?" may be missing.
    case members([String: Schema])
    /// Told once, for all that refer to it.
    case named(String, Schema)

    /// Of a query, which has texts only.
    package static let bit = Schema.choice(["1", "0"])

    package init(dictionaryLiteral elements: (String, Schema)...) {
        self = .members(Dictionary(uniqueKeysWithValues: elements))
    }

    /// The same, of which any member may be missing.
    package var optional: Schema {
        .members(Dictionary(uniqueKeysWithValues: members.map { (Self.name($0.key) + "?", $0.value) }))
    }

    /// The same with more members, or other ones.
    package func with(_ others: [String: Schema]) -> Schema { .members(members.merging(others) { $1 }) }

    private var members: [String: Schema] {
        switch self {
        case .members(let members): members
        case .named(_, let schema): schema.members
        default: preconditionFailure("\(self) has no members")
        }
    }

    /// - Parameter isClosed: an object has no members but these.
    func json(isClosed: Bool = false) -> JSONValue {
        switch self {
        case .any: return .object([:])
        case .text, .newRunID: return ["type": "string"]
        case .moment: return ["type": "string", "format": "date-time"]
        case .duration:
            return ["type": "string", "pattern": #"^([0-9]+(\.[0-9]{1,6})?(ms|s|m|h|d|w))+$"#, "examples": ["30s"]]
        case .whole: return ["type": "integer", "format": "int64", "minimum": 0]
        case .count(let limit):
            return ["type": "integer", "format": "int64", "minimum": 1, "maximum": .integer(Int64(limit))]
        case .number: return ["type": "number"]
        case .flag: return ["type": "boolean"]
        case .choice(let texts): return ["type": "string", "enum": .array(texts.map(JSONValue.string))]
        case .list(let element): return ["type": "array", "items": element.json()]
        case .map(let value): return ["type": "object", "additionalProperties": value.json()]
        case .orNull(let value):
            guard case .object(var members) = value.json(), let type = members["type"] else {
                preconditionFailure("\(value) has no type of its own, so it may be null anyway")
            }
            members["type"] = [type, "null"]
            return .object(members)
        case .named(let name, _): return ["$ref": .string("#/components/schemas/\(name)")]
        case .members(let members):
            var object: [String: JSONValue] = [
                "type": "object",
                "properties": .object(
                    Dictionary(uniqueKeysWithValues: members.map { (Self.name($0.key), $0.value.json()) })),
            ]
            let required = members.keys.filter { !$0.hasSuffix("?") }.sorted()
            if !required.isEmpty { object["required"] = .array(required.map(JSONValue.string)) }
            if isClosed { object["additionalProperties"] = false }
            return .object(object)
        }
    }

    /// All that it refers to, by name.
    func addNamed(to schemas: inout [String: Schema]) {
        switch self {
        case .any, .text, .newRunID, .moment, .duration, .whole, .count, .number, .flag, .choice: break
        case .list(let part), .map(let part), .orNull(let part): part.addNamed(to: &schemas)
        case .members(let members): for member in members.values { member.addNamed(to: &schemas) }
        case .named(let name, let schema):
            guard let known = schemas.updateValue(schema, forKey: name) else { return schema.addNamed(to: &schemas) }
            precondition(known == schema, "two schemas have the name \(name)")
        }
    }

    /// The same members without the "?".
    package static func byName(_ members: [String: Schema]) -> [String: Schema] {
        Dictionary(uniqueKeysWithValues: members.map { (name($0.key), $0.value) })
    }

    package static func name(_ key: String) -> String { key.hasSuffix("?") ? String(key.dropLast()) : key }
}

extension [String: Schema] {
    package static func + (one: Self, other: Self) -> Self { one.merging(other) { $1 } }
}
