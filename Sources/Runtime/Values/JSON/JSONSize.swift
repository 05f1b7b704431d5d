/// Bounds a document before it is parsed into a tree, where a value of two bytes can take a hundred.
package enum JSONSize {
    /// The values that a request may have outside its payloads. A request with more is refused as too large.
    package static let valuesMax = 250_000

    /// Counts the elements and members of a document, without allocating or validating. An empty container counts as one.
    /// - Parameter depthMax: 1 counts only those of the outermost container.
    package static func values(in bytes: [UInt8], depthMax: Int = .max) -> Int {
        var (count, depth, isInString, isEscaped) = (0, 0, false, false)
        for byte in bytes {
            switch byte {
            case _ where isEscaped: isEscaped = false
            case UInt8(ascii: "\\"): isEscaped = isInString
            case UInt8(ascii: "\""): isInString.toggle()
            case _ where isInString: break
            case UInt8(ascii: "["), UInt8(ascii: "{"):
                depth += 1
                if depth <= depthMax { count += 1 }
            case UInt8(ascii: "]"), UInt8(ascii: "}"): depth -= 1
            case UInt8(ascii: ",") where depth <= depthMax: count += 1
            default: break
            }
        }
        return count
    }
}
