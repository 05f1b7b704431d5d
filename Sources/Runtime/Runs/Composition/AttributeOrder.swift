/// Compares the value of an attribute with a filter's bound.
enum AttributeOrder {
    /// - Returns: nil if the bound is a number and the value is not.
    static func isValue(_ value: String, below bound: String) -> Bool? {
        guard let limit = number(bound) else { return value.utf8.lexicographicallyPrecedes(bound.utf8) }
        // A `Double` would round IDs and nanoseconds.
        if let whole = Int128(value), let limit = Int128(bound) { return whole < limit }
        return number(value).map { $0 < limit }
    }

    /// `Double` alone would also accept "nan", "inf" and hexadecimal numbers.
    private static func number(_ text: String) -> Double? {
        text.utf8.allSatisfy("0123456789+-.eE".utf8.contains) ? Double(text) : nil
    }
}
