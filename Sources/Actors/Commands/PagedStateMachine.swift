package import FlotillaRaft

/// A state machine that keeps a part of its state on disk. Its group has that part loaded before a command needs it, so
/// the loop never waits for the disk. All calls are on the loop.
package protocol PagedStateMachine: AnyObject {
    /// Gives the machine what was read off the loop.
    typealias Change = @Sendable (any StateMachine) -> Void
    typealias Decoder = @Sendable (_ bytes: [UInt8], _ formatVersion: UInt32) throws(ApplyError) -> Change

    /// Replaces `StateMachine.apply`.
    /// - Returns: nil, without any effect, if the command needs a `load` first.
    func applyIfLoaded(_ command: Command, at index: LogIndex, time: Int64) throws(ApplyError) -> Answer?
    /// Reads what the first command needs, and perhaps what the others do. It calls `completion` on the loop.
    func load(
        for commands: [(command: Command, index: LogIndex, time: Int64)],
        then completion: @escaping @Sendable (Result<Change, LogError>) -> Void)
    /// Replaces `StateMachine.decode`. The decoder blocks, and works for any machine of the group.
    var decoder: Decoder { get }
    /// About how many bytes have moved to or from the disk since the last snapshot. A restart moves them again.
    var turnover: Int { get }
    /// Keeps what the current state has on disk, because it is that of the snapshot at `index`.
    func retainSnapshot(at index: LogIndex)
    /// The replica will neither restart from an earlier snapshot nor serve one.
    func releaseSnapshots(before index: LogIndex)
    /// Frees all unused disk space, because this node's disk is nearly full.
    func freeDiskSpace()
}
