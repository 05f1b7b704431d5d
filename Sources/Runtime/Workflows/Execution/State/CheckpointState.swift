import FlotillaRuns
import FlotillaValues

/// The checkpoints and streams that an execution reads and writes.
struct CheckpointState {
    /// The function's last value of each key, as of its current position in the history.
    private var latest: [ByteText: [UInt8]] = [:]
    private var writers: [ByteText: CheckpointWriter] = [:]
    /// The keys of which the function has read a value.
    private(set) var readKeys: Set<ByteText> = []
    var hasWarned = false

    mutating func readLatest(of key: ByteText) -> [UInt8]? {
        guard let value = latest[key] else { return nil }
        readKeys.insert(key)
        return value
    }

    mutating func didWrite(_ value: [UInt8], to key: ByteText) { latest[key] = value }

    mutating func withWriter<Result>(
        of key: ByteText, in run: Run, _ body: (inout CheckpointWriter) -> Result
    ) -> Result {
        body(&writers[key, default: CheckpointWriter(key, in: run)])
    }

    mutating func removeWriters() { writers = [:] }
}
