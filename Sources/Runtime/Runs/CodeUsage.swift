import FlotillaValues

/// What the open runs of one workflow need of its code, beyond the counts that a group keeps.
package struct CodeUsage: Codable, Sendable {
    package var open = 0
    /// By version.
    package var queued: [UInt32: Int] = [:]
    package var pendingStarts: [UInt32: Int] = [:]
    /// By build.
    package var pinned: [String: Int] = [:]
    /// By patch. `taken` has an entry for every known patch.
    package var taken: [String: Int] = [:]
    package var notTaken: [String: Int] = [:]

    package init() {}

    package func adding(_ other: CodeUsage) -> CodeUsage {
        var sum = self
        sum.open += other.open
        sum.queued.merge(other.queued, uniquingKeysWith: +)
        sum.pendingStarts.merge(other.pendingStarts, uniquingKeysWith: +)
        sum.pinned.merge(other.pinned, uniquingKeysWith: +)
        sum.taken.merge(other.taken, uniquingKeysWith: +)
        sum.notTaken.merge(other.notTaken, uniquingKeysWith: +)
        return sum
    }
}

extension WorkflowState {
    /// So many of the latest completed runs are searched for the names of patches.
    private static let recentRunsMax = 1_000

    /// The usage by workflow name. Takes time in proportion to the open runs: not for a loop.
    /// - Parameter answer: decodes the answer to a patch. Nil counts as no answer.
    package func codeUsage(answer: ([UInt8]) -> Bool?) -> [String: CodeUsage] {
        var usage: [String: CodeUsage] = [:]
        let patchPrefix = StepKey.patchPrefix
        func add(_ sequence: UInt64) { if let run = startOrder[sequence].flatMap(runs.outline) { count(run) } }
        func count(_ run: Run) {
            guard !run.type.name.hasPrefix("$") else { return }
            var own = usage.removeValue(forKey: run.type.name) ?? CodeUsage()
            run.steps.visit { key, step in
                guard key.name.text.utf8.starts(with: patchPrefix.utf8) else { return }
                let patch = String(decoding: key.name.text.utf8.dropFirst(patchPrefix.utf8.count), as: UTF8.self)
                let isTaken = run.status.isFinished ? nil : answer(step.value)
                own.taken[patch, default: 0] += isTaken == true ? 1 : 0
                if isTaken == false { own.notTaken[patch, default: 0] += 1 }
            }
            if !run.status.isFinished {
                own.open += 1
                if run.isQueued { own.queued[run.type.version, default: 0] += 1 }
                if let build = run.build { own.pinned[build, default: 0] += 1 }
            }
            usage[run.type.name] = own
            if let next = run.pendingStart {
                usage[next.name, default: CodeUsage()].pendingStarts[next.version, default: 0] += 1
            }
        }
        for status in WorkflowStatus.allCases where !status.isFinished {
            var position: UInt64 = 0
            while case let some = index.sequences(of: .init(status), .oldest, after: position, limit: 1_024),
                let last = some.last
            {
                some.forEach(add)
                position = last
            }
        }
        index.sequences(of: .init(.completed), .newest, after: .max, limit: Self.recentRunsMax).forEach(add)
        var recent = 0
        for segment in runs.stored.segments.reversed() {
            for slot in segment.live {
                let status = segment.summary.kinds[Int(segment[slot].head.kind)].status
                if status == .completed { recent += 1 }
                if !status.isFinished || status == .completed && recent <= Self.recentRunsMax {
                    count(segment[slot].outline)
                }
            }
        }
        return usage
    }
}
