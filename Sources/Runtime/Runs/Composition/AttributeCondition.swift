import FlotillaValues

/// A prefix or a bound that a filter sets for an attribute.
struct AttributeCondition {
    enum Kind {
        case prefix, from, before
    }

    let name: [UInt8]
    private let kind: Kind
    private let bound: [UInt8]
    private let number: Double?
    /// A `Double` would round IDs and nanoseconds.
    private let whole: Int128?

    init(_ kind: Kind, name: String, bound: String) {
        (self.kind, self.name, self.bound) = (kind, Array(name.utf8), Array(bound.utf8))
        (number, whole) = (Self.number(bound), Int128(bound))
    }

    func holds(in run: Run) -> Bool {
        run.attribute(ByteText(String(decoding: name, as: UTF8.self))).map { holds(for: $0.text.utf8) } ?? false
    }

    /// The attributes that come from start options are not among a run's own.
    var isOfStartOption: Bool { name.first == UInt8(ascii: "$") }

    func mayHold(for attributes: RunAttributes) -> Bool {
        var holds = isOfStartOption
        attributes.visit { if $0.text.utf8.elementsEqual(name) { holds = holds || self.holds(for: $1.text.utf8) } }
        return holds
    }

    @inline(__always)
    func holds(for value: some Collection<UInt8>) -> Bool {
        guard kind != .prefix else { return value.starts(with: bound) }
        guard let number else { return value.lexicographicallyPrecedes(bound) == (kind == .before) }
        if let whole, (1...18).contains(value.count), value.allSatisfy({ $0 &- 48 < 10 }) {
            return (Int128(value.reduce(0) { $0 * 10 + Int($1 - 48) }) < whole) == (kind == .before)
        }
        let text = String(decoding: value, as: UTF8.self)
        if let whole, let own = Int128(text) { return (own < whole) == (kind == .before) }
        return Self.number(text).map { ($0 < number) == (kind == .before) } ?? false
    }

    /// `Double` alone would also accept "nan", "inf" and hexadecimal numbers.
    private static func number(_ text: String) -> Double? {
        text.utf8.allSatisfy("0123456789+-.eE".utf8.contains) ? Double(text) : nil
    }
}

extension WorkflowFilter {
    var attributeConditions: [AttributeCondition] {
        zip([.prefix, .from, .before], [attributePrefixes, attributesFrom, attributesBefore]).flatMap { kind, bounds in
            bounds?.map { AttributeCondition(kind, name: $0.key, bound: $0.value) } ?? []
        }
    }
}
