/// Finds the word that a mistyped one was meant to be.
package enum Spelling {
    /// - Returns: the most similar candidate, or nil if none is similar enough to be a plausible suggestion.
    package static func nearest(to word: String, among candidates: [String]) -> String? {
        let typed = Array(word.lowercased())
        // The distance is at least the difference in length, so a very long word needs no comparison.
        let limit = max(1, typed.count / 3)
        let scored = candidates.filter { abs($0.count - typed.count) <= limit }.map { ($0, distance(Array($0), typed)) }
        if let (best, distance) = scored.min(by: { $0.1 < $1.1 }), distance <= limit { return best }
        return typed.count < 3 ? nil : candidates.first { $0.starts(with: typed) }
    }

    /// The number of insertions, deletions, replacements and swaps of neighbours that turn one word into the other.
    private static func distance(_ one: [Character], _ other: [Character]) -> Int {
        var (earlier, previous) = ([Int](), Array(0...other.count))
        for (row, letter) in one.enumerated() {
            var current = [row + 1]
            for (column, otherLetter) in other.enumerated() {
                let replaced = previous[column] + (letter == otherLetter ? 0 : 1)
                var best = min(replaced, previous[column + 1] + 1, current[column] + 1)
                if row > 0, column > 0, letter == other[column - 1], one[row - 1] == otherLetter {
                    best = min(best, earlier[column - 1] + 1)
                }
                current.append(best)
            }
            (earlier, previous) = (previous, current)
        }
        return previous[other.count]
    }
}
