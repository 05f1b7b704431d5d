/// Data that a state machine keeps on disk, because it can be too large for memory and for snapshots.
///
/// Like the replicated state, the data is derived from the applied commands. A member that receives a snapshot fetches
/// the missing data from other members, one request at a time, before the snapshot counts as received. Calls block, so
/// make them on a worker.
public protocol StateCompanion: AnyObject, Sendable {
    /// Returns the next request for data that is missing on this member.
    /// - Parameter state: the output of `SnapshotView.serialize`.
    /// - Returns: a request for a member that has applied this state, or nil if all data is present and durable.
    func question(for state: [UInt8], formatVersion: UInt32) throws(LogError) -> [UInt8]?
    /// Answers another member's request.
    /// - Returns: a part of the requested data, of at most about one megabyte.
    func answer(to question: [UInt8]) throws(LogError) -> [UInt8]
    /// Stores the answer to the last request.
    /// - Throws: `missing` if the answer is corrupt, so that another member is asked.
    func take(_ answer: [UInt8]) throws(LogError)
    /// How many members have lacked what the last request asks for. That many are skipped, if others can answer.
    var membersToSkip: Int { get }
}

extension StateCompanion {
    public var membersToSkip: Int { 0 }
}
