import FlotillaValues

/// Limits the part of a request's body that handlers parse into trees.
enum BodySize {
    /// The members that hold users' documents. Their limits are in bytes.
    private static let payloads: Set = ["input", "output", "value", "progress", "body", "payload", "graph"]

    /// - Throws: 413 if the members have too many values outside their payloads.
    static func check(_ members: [(key: String, value: JSONText)], _ schema: [String: Schema]) throws(Problem) {
        guard values(in: members, schema) > JSONSize.valuesMax else { return }
        throw .tooLarge("the body has more than \(JSONSize.valuesMax) values outside its payloads")
    }

    private static func values(in members: [(key: String, value: JSONText)], _ schema: [String: Schema]) -> Int {
        members.reduce(members.count) { count, member in
            payloads.contains(member.key) ? count : count + values(in: member.value, schema[member.key] ?? .any)
        }
    }

    private static func values(in document: JSONText, _ schema: Schema) -> Int {
        switch (schema, document.bytes.first) {
        case (.named(_, let schema), _): return values(in: document, schema)
        case (.members(let members), UInt8(ascii: "{")) where isSplittable(document):
            let schema = Schema.byName(members)
            guard !payloads.isDisjoint(with: schema.keys) else { break }
            return values(in: document.orderedMembers, schema)
        case (.list(let element), UInt8(ascii: "[")) where isSplittable(document):
            return document.elements.reduce(0) { $0 + 1 + values(in: $1, element) }
        default: break
        }
        return JSONSize.values(in: document.bytes)
    }

    private static func isSplittable(_ document: JSONText) -> Bool {
        JSONSize.values(in: document.bytes, depthMax: 1) <= JSONSize.valuesMax
    }
}
