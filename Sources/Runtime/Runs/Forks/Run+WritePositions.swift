import FlotillaIO
package import FlotillaValues

// A fork writes its function's checkpoints and streams again, because a value may name the run or come from new code. Each write
// still returns at its position in the source's history, so the races around it keep their winners.

extension StepKey {
    static let positionsPrefix = InnerKey.text("positions/")

    /// Its value is a JSON array with the first time, and then the differences.
    fileprivate static func positions(of name: ByteText) -> StepKey { StepKey(positionsPrefix + name.text, 0) }
}

extension Run {
    /// The times at which the source of this fork recorded the first values of a checkpoint or stream.
    package func inheritedPositions(of name: ByteText) -> [Int64] {
        guard let json = steps[.positions(of: name)]?.value else { return [] }
        var time: Int64 = 0
        return json.dropFirst().dropLast().split(separator: UInt8(ascii: ",")).map { digits in
            time &+= Int64(String(decoding: digits.filter { $0 > UInt8(ascii: " ") }, as: UTF8.self)) ?? 0
            return time
        }
    }

    mutating func inheritPositions(_ archive: ForkArchive, before moment: Int64, _ context: ApplyContext) {
        for series in archive.positions {
            let times = series.times.prefix { $0 < moment }
            steps.remove(.positions(of: series.name))
            guard !times.isEmpty else { continue }
            let differences = zip(times, [0] + times).map { String($0 &- $1) }.joined(separator: ",")
            record(Array("[\(differences)]".utf8), as: .positions(of: series.name), context)
        }
    }
}
