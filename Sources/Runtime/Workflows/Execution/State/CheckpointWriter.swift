import FlotillaRuns
import FlotillaValues

/// Numbers and orders the writes to one checkpoint key or stream, which the workflow function shares with its steps.
///
/// A replay repeats only the function's writes, so it has to skip those of steps. Each change of writer is therefore
/// recorded first, as a marker with the next number: even markers hand the series to steps, odd ones hand it back.
struct CheckpointWriter {
    struct Slot: Sendable {
        var number: UInt64
        /// The marker to record before the value, if the writer changes.
        var marker: StepKey?
    }

    struct Write: Sendable {
        var slot: Slot
        var value: [UInt8]
        var keepLast: Int?
        var done: @Sendable ((any Error)?) -> Void
    }

    private let name: ByteText
    private let recordedCount: UInt64
    private var inherited: [[Int64]]
    /// The recorded numbers that steps wrote, in order.
    private(set) var writtenBySteps: ArraySlice<Range<UInt64>> = []
    private var markerCount: UInt64 = 0
    /// The number of the first value of a step, which may not be recorded yet.
    private var firstOfSteps: UInt64?
    /// The function's next number while it is replayed.
    private var replayed: UInt64 = 0
    private var claimed: UInt64
    private var written: UInt64
    private var queue: [UInt64: Write] = [:]
    /// The last value of either writer.
    private(set) var latest: [UInt8]?
    /// The number behind `latest`. It leads `written` if a record is delivered before its proposal is answered.
    private var known: UInt64
    /// The number behind the latest close of a stream, which may not be recorded yet.
    private var closedUntil: UInt64?

    init(_ name: ByteText, in run: Run) {
        let last = run.checkpoints[name]
        let count = last?.count ?? 0
        (self.name, recordedCount, claimed, written, known) = (name, count, count, count, count)
        inherited = run.inheritedPositions(of: name)
        latest = last.flatMap { $0.value.isEmpty ? nil : $0.value }
        closedUntil = latest.flatMap(StreamRecord.kind) == .close ? count : nil
        var start: UInt64?
        while let marker = run.steps[StepKey.writer(of: name, markerCount)] {
            let number = min(UInt64(String(decoding: marker.value, as: UTF8.self)) ?? count, count)
            if let start { writtenBySteps.append(start..<max(start, number)) }
            start = start == nil ? max(number, writtenBySteps.last?.upperBound ?? 0) : nil
            markerCount += 1
        }
        if let start { writtenBySteps.append(start..<count) }
        firstOfSteps = writtenBySteps.first { !$0.isEmpty }?.lowerBound
    }

    /// How many of the recorded values the function wrote. Valid before the first claim.
    var functionWriteCount: UInt64 { writtenBySteps.reduce(recordedCount) { $0 - UInt64($1.count) } }

    /// Whether the last value is one that this fork has not inherited.
    func lacksLatest(in run: Run) -> Bool {
        guard known <= firstOfSteps ?? .max, let marker = run.steps[.omitted(name)] else { return false }
        return known <= UInt64(String(decoding: marker.value, as: UTF8.self)) ?? 0
    }

    /// See `Run.inheritedPositions`.
    func inheritedPosition(of number: UInt64) -> Int64? { inherited.first { number < $0.count }?[Int(number)] }

    /// A fork does not repeat the writes of a retried failure's handler, so the later positions move up.
    mutating func skipPositions(from number: UInt64, before time: Int64) {
        for ancestor in inherited.indices {
            let skipped = inherited[ancestor].dropFirst(Int(clamping: number)).prefix { $0 < time }.indices
            if !skipped.isEmpty { inherited[ancestor].removeSubrange(skipped) }
        }
    }

    mutating func claimForFunction() -> Slot {
        while let range = writtenBySteps.first, range.lowerBound <= replayed {
            replayed = max(replayed, writtenBySteps.removeFirst().upperBound)
        }
        guard replayed < recordedCount else { return claim(changesWriter: !markerCount.isMultiple(of: 2)) }
        replayed += 1
        return Slot(number: replayed - 1)
    }

    mutating func claimForStep() -> Slot {
        firstOfSteps = firstOfSteps ?? claimed
        return claim(changesWriter: markerCount.isMultiple(of: 2))
    }

    private mutating func claim(changesWriter: Bool) -> Slot {
        let slot = Slot(number: claimed, marker: changesWriter ? StepKey.writer(of: name, markerCount) : nil)
        claimed += 1
        if changesWriter { markerCount += 1 }
        return slot
    }

    /// Counts a value as written, if no write or marker must come first. The caller keeps the order from then on.
    mutating func skipQueue(_ slot: Slot, value: [UInt8]) -> Bool {
        guard slot.marker == nil, slot.number == written else { return false }
        written = slot.number + 1
        note(value, in: slot)
        return true
    }

    mutating func enqueue(_ write: Write) { queue[write.slot.number] = write }

    /// Returns the write whose turn it is. The state machine refuses gaps, so only one is in flight.
    mutating func takeNext() -> Write? { queue.removeValue(forKey: written) }

    mutating func didWrite(_ write: Write) {
        written = write.slot.number + 1
        note(write.value, in: write.slot)
    }

    /// Whether the last claimed number is that of a close.
    var isClosed: Bool { closedUntil == claimed }

    mutating func noteClose(in slot: Slot) { closedUntil = max(closedUntil ?? 0, slot.number + 1) }

    /// Makes a value visible to steps, unless a later one is.
    mutating func note(_ value: [UInt8], in slot: Slot) {
        if slot.number >= known { (known, latest) = (slot.number + 1, value) }
    }
}
