import FlotillaRuns
import FlotillaValues

/// The checkpoints and streams that an execution reads and writes.
struct CheckpointState {
    /// The function's last value of each key, as of its current position in the history.
    private var latest: [ByteText: [UInt8]] = [:]
    private var writers: [ByteText: CheckpointWriter] = [:]
    /// The number of the first value that the function has read, and of the oldest one that it can still read.
    private var firstRead: [ByteText: UInt64] = [:]
    private var readable: [ByteText: UInt64] = [:]
    /// The keys whose last value was dropped, with its number. The argument of the replayed write stands for it.
    private(set) var recomputed: [ByteText: UInt64] = [:]
    var hasWarned = false

    func firstNeeded(of key: ByteText) -> UInt64? { firstRead[key] ?? readable[key] }

    mutating func readLatest(of key: ByteText) -> [UInt8]? {
        guard let value = latest[key] else { return nil }
        firstRead[key] = firstNeeded(of: key)
        return value
    }

    /// - Parameter isAlone: whether no other branch can read the previous value during the write.
    mutating func willWrite(_ number: UInt64, of key: ByteText, isAlone: Bool) {
        if isAlone || readable[key] == nil { readable[key] = number }
    }

    mutating func didWrite(_ value: [UInt8], as write: StepKey, wasDropped: Bool = false) {
        if wasDropped || !recomputed.isEmpty { recomputed[write.name] = wasDropped ? write.occurrence : nil }
        latest[write.name] = value
        readable[write.name]? = write.occurrence
    }

    mutating func withWriter<Result>(
        of key: ByteText, in run: Run, _ body: (inout CheckpointWriter) -> Result
    ) -> Result {
        body(&writers[key, default: CheckpointWriter(key, in: run)])
    }

    mutating func removeWriters() { writers = [:] }
}
