import FlotillaValues

// Any command may admit a queued run, and cannot know in advance which. So a queue admits only runs that are in memory.
// When it reaches a stored one, the leader's next `AdvanceQueues` brings the front of the queue back.

extension WorkflowState {
    /// All replicas must use the same numbers.
    private static let frontMax = (runs: 512, bytes: 4 << 20)

    /// Whether a run, or the one that gets the next turn of its key, is stored.
    func mustLoad(toAdmit sequence: UInt64, in line: QueueLine) -> Bool {
        guard !runs.stored.isEmpty else { return false }
        guard let key = residentOrder[sequence].flatMap(gate(of:))?.key else { return true }
        return line.first(2, of: key).contains { residentOrder[$0] == nil }
    }

    /// About the runs that a queue admits next, beginning with the two that `mustLoad` looks at.
    private func front(of line: QueueLine, count: Int) -> [UInt64] {
        let count = min(max(2, count), Self.frontMax.runs)
        let heads = line.firstHeads(count / 2, perKey: record(of: line)?.limits.perKey)
        let keys = heads.compactMap { startOrder[$0].flatMap(gate(of:))?.key }
        let lanes = keys.map { line.first(count / keys.count, of: $0) }
        return stride(from: 0, to: lanes.map(\.count).max() ?? 0, by: 2).flatMap { depth in
            lanes.flatMap { $0.dropFirst(depth).prefix(2) }
        }
    }

    /// The part of the front that the leader leaves in memory.
    func keptFront(of line: QueueLine, bytesForAll: Int) -> [UInt64] {
        var room = bytesForAll / queues.lines.count
        return front(of: line, count: 4 * Self.frontMax.runs / queues.lines.count).filter { sequence in
            room -= idle.open.sizes[sequence] ?? 0
            return room >= 0
        }
    }

    /// Whether a queue can advance without a read from disk.
    package func hasReadyQueue(at time: Int64) -> Bool {
        queues.lines.values.contains { dueTime(of: $0) ?? .max <= time && ($0.unsettled.count > 0 || !awaitsFront($0)) }
    }

    private func awaitsFront(_ line: QueueLine) -> Bool {
        line.next(perKey: record(of: line)?.limits.perKey).map { mustLoad(toAdmit: $0, in: line) } == true
    }

    /// The stored runs at the fronts of the queues that wait for them.
    func storedFronts(limit: Int, at time: Int64) -> [UInt64] {
        guard !runs.stored.isEmpty else { return [] }
        let waiting = queues.lines.filter { dueTime(of: $1) ?? .max <= time && awaitsFront($1) }
        return waiting.sorted { $0.key < $1.key }.prefix(limit).flatMap { _, line in
            var (found, room) = ([UInt64](), Self.frontMax.bytes / waiting.count)
            for sequence in front(of: line, count: limit / waiting.count) where found.count < 2 || room > 0 {
                guard let entry = runs.stored[sequence: sequence] else { continue }
                found.append(sequence)
                room -= entry.rowBytes
            }
            return found
        }
    }
}
