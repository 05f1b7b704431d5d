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
        (number, whole) = (kind == .prefix ? nil : Self.number(bound.utf8), Int128(bound))
    }

    func holds(in run: Run) -> Bool {
        run.attribute(ByteText(String(decoding: name, as: UTF8.self))).map { holds(for: $0.text.utf8) } ?? false
    }

    /// The attributes that come from start options are not among a run's own.
    var isOfStartOption: Bool { name.first == UInt8(ascii: "$") }
    var isNumeric: Bool { number != nil }

    func mayHold(for attributes: RunAttributes) -> Bool {
        var holds = isOfStartOption
        attributes.visit { if $0.text.utf8.elementsEqual(name) { holds = holds || self.holds(for: $1.text.utf8) } }
        return holds
    }

    @inline(__always)
    func holds(for value: some Collection<UInt8>) -> Bool {
        guard kind != .prefix else { return value.starts(with: bound) }
        guard let number else { return value.lexicographicallyPrecedes(bound) == (kind == .before) }
        if let whole,
            let own = Self.natural(value).map({ Int128($0) }) ?? Int128(String(decoding: value, as: UTF8.self))
        {
            return (own < whole) == (kind == .before)
        }
        return Self.number(value).map { ($0 < number) == (kind == .before) } ?? false
    }

    /// Negative if a value sorts before all matches in `SortedValues`, and positive if after them. A number that rounds to
    /// the bound gives 0, whether or not it matches.
    @inline(__always)
    func side(of value: UnsafeRawBufferPointer) -> Int {
        if let number {
            let own = Self.number(value) ?? number
            return kind == .from ? (own < number ? -1 : 0) : (own > number ? 1 : 0)
        }
        return bound.withUnsafeBytes { bound in
            let order = UnsafeRawBufferPointer(rebasing: value.prefix(bound.count)).difference(to: bound)
            return switch kind {
            case .prefix: order
            case .from: min(order, 0)
            case .before: order < 0 ? 0 : 1
            }
        }
    }

    /// `Double` alone would also accept "nan", "inf" and hexadecimal numbers. Summaries on disk depend on this rule.
    @inline(__always)
    static func number(_ text: some Collection<UInt8>) -> Double? {
        if let natural = natural(text) { return Double(natural) }
        let isPlain = text.allSatisfy { $0 &- 48 < 10 || "+-.eE".utf8.contains($0) }
        return isPlain ? Double(String(decoding: text, as: UTF8.self)) : nil
    }

    @inline(__always)
    private static func natural(_ text: some Collection<UInt8>) -> Int? {
        guard (1...18).contains(text.count), text.allSatisfy({ $0 &- 48 < 10 }) else { return nil }
        return text.reduce(0) { $0 * 10 + Int($1 - 48) }
    }
}

extension WorkflowFilter {
    var attributeConditions: [AttributeCondition] {
        zip([.prefix, .from, .before], [attributePrefixes, attributesFrom, attributesBefore]).flatMap { kind, bounds in
            bounds?.map { AttributeCondition(kind, name: $0.key, bound: $0.value) } ?? []
        }
    }
}
