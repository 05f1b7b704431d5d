import FlotillaIO
package import FlotillaValues

// A fork writes its function's checkpoints and streams again, because a value may name the run or come from new code. Each write
// still returns at its position in the source's history, so the races around it keep their winners.

extension StepKey {
    private static let positionsPrefix = InnerKey.text("positions/")

    /// Its value is a JSON array with the first time, and then the differences.
    fileprivate static func positions(of name: ByteText, ancestor: Int) -> StepKey {
        StepKey(positionsPrefix + name.text, UInt64(ancestor))
    }

    var isWritePositions: Bool { name.text.utf8.starts(with: Self.positionsPrefix.utf8) }
}

extension Run {
    /// The times at which each ancestor of this fork recorded the first values of a checkpoint or stream, the oldest ancestor first.
    ///
    /// The lists stay apart, because only a replay knows how many of an ancestor's writes its successor has repeated.
    package func inheritedPositions(of name: ByteText) -> [[Int64]] {
        var lists: [[Int64]] = []
        while let json = steps[.positions(of: name, ancestor: lists.count)]?.value {
            lists.append(Self.times(in: json))
        }
        return lists
    }

    mutating func inheritPositions(_ archive: ForkArchive?, before moment: Int64, _ context: ApplyContext) {
        for (key, step) in steps.members.filter(\.key.isWritePositions).sorted(by: { $0.key < $1.key }) {
            steps.remove(key)
            record(Self.times(in: step.value).prefix { $0 < moment }, as: key, context)
        }
        for series in archive?.positions ?? [] {
            let key = StepKey.positions(of: series.name, ancestor: inheritedPositions(of: series.name).count)
            record(series.times.prefix { $0 < moment }, as: key, context)
        }
    }

    private mutating func record(_ times: ArraySlice<Int64>, as key: StepKey, _ context: ApplyContext) {
        guard !times.isEmpty else { return }
        let differences = zip(times, [0] + times).map { String($0 &- $1) }.joined(separator: ",")
        record(Array("[\(differences)]".utf8), as: key, context)
    }

    private static func times(in json: [UInt8]) -> [Int64] {
        var time: Int64 = 0
        return json.dropFirst().dropLast().split(separator: UInt8(ascii: ",")).map { digits in
            time &+= Int64(String(decoding: digits.filter { $0 > UInt8(ascii: " ") }, as: UTF8.self)) ?? 0
            return time
        }
    }
}
