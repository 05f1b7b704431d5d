/// What of a job nobody is shown.
package struct JobSecrets: Codable, Hashable, Sendable {
    package var headers: [String: String]
    package var secrets: [String]
    /// A hash of the job that they belong to.
    package var binding: String

    private static let hidden = "[hidden]"
    /// Shorter ones would be found everywhere.
    private static let bytesMin = 6

    /// The text without the values of headers, which some servers repeat in their answers: as they are, with JSON
    /// escapes, or percent-encoded.
    /// - Parameter isCut: it ends in the middle, perhaps of such a value.
    package func hiding(_ text: String, isCut: Bool) -> String {
        // "Bearer abc" may come back as "abc".
        let words = headers.values.flatMap { value in
            [value] + value.split(separator: " ").map(String.init)
        }.filter { $0.utf8.count >= Self.bytesMin }.sorted { ($0.utf8.count, $0) > ($1.utf8.count, $1) }
        guard !words.isEmpty else { return text }
        let patterns = words.map { $0.unicodeScalars.map(Self.spellings) }
        var (rest, shown) = (Array(text.utf8)[...], [UInt8]())
        while let byte = rest.first {
            if let end = patterns.lazy.compactMap({ Self.end(of: $0, in: rest, isCut: isCut) }).first {
                shown += Self.hidden.utf8
                rest = rest[end...]
            } else {
                shown.append(byte)
                rest.removeFirst()
            }
        }
        return String(decoding: shown, as: UTF8.self)
    }

    /// The ways to write a character.
    private static func spellings(_ scalar: Unicode.Scalar) -> [[UInt8]] {
        var texts: [String] = []
        for isUpper in [false, true] {
            func hex(_ number: some BinaryInteger, _ digits: Int) -> Substring {
                ("000" + String(number, radix: 16, uppercase: isUpper)).suffix(digits)
            }
            texts.append(scalar.utf16.map { "\\u" + hex($0, 4) }.joined())
            texts.append(scalar.utf8.map { "%" + hex($0, 2) }.joined())
        }
        if "/\"\\".unicodeScalars.contains(scalar) { texts.append("\\\(scalar)") }
        if scalar == "\t" { texts.append("\\t") }
        if scalar == " " { texts.append("+") }
        return (texts + [String(scalar)]).map { Array($0.utf8) }
    }

    /// - Returns: where the word ends, if the text begins with it.
    private static func end(of word: [[[UInt8]]], in text: ArraySlice<UInt8>, isCut: Bool) -> Int? {
        guard word[0].contains(where: { text.starts(with: $0) }) else { return nil }
        // A backslash or a percent sign can be itself or the start of an escape, so there can be several readings.
        var ends: Set = [text.startIndex]
        for (count, spellings) in word.enumerated() {
            if isCut, count >= bytesMin,
                ends.contains(where: { end in spellings.contains { $0.starts(with: text[end...]) } })
            {
                return text.endIndex
            }
            ends = Set(
                ends.flatMap { end in spellings.filter { text[end...].starts(with: $0) }.map { end + $0.count } })
            if ends.isEmpty { return nil }
        }
        return ends.max()
    }
}
