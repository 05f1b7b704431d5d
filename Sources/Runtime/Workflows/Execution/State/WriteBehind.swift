import FlotillaActors

/// The records that a function has not waited for, and the work that must not happen before they are committed.
///
/// One command is in flight at a time, and it applies all of its operations or none. So the history is always a prefix of
/// what the function did, however proposals are retried or lost.
struct WriteBehind {
    /// Gets true when the records are committed, and false if they never will be.
    typealias Follower = @Sendable (_ areCommitted: Bool) -> Void

    /// A larger value is not worth holding back, and its command might be refused for its size.
    static let valueBytesMax = 64 << 10
    // At these limits the function waits, as it does for any other record.
    private static let queuedMax = 512
    private static let queuedBytesMax = 256 << 10

    private var queued: [Operation] = []
    private var queuedBytes = 0
    private var queuedFollowers: [Follower] = []
    private var sentFollowers: [Follower] = []

    /// Whether a command is in flight. Records are only queued while one is.
    private(set) var isPending = false

    var hasRoom: Bool { queued.count < Self.queuedMax && queuedBytes < Self.queuedBytesMax }

    /// - Returns: whether the caller must send the operation now.
    mutating func add(_ operation: Operation) -> Bool {
        guard isPending else {
            isPending = true
            return true
        }
        queued.append(operation)
        queuedBytes += operation.body.count
        return false
    }

    /// Keeps a follower until all records so far are committed. Only while `isPending`.
    mutating func hold(_ follower: @escaping Follower) {
        if queued.isEmpty { sentFollowers.append(follower) } else { queuedFollowers.append(follower) }
    }

    /// The command in flight is committed.
    /// - Returns: its followers, and the operations to send next.
    mutating func advance() -> (followers: [Follower], next: [Operation]) {
        defer {
            (isPending, sentFollowers) = (!queued.isEmpty, queuedFollowers)
            (queued, queuedBytes, queuedFollowers) = ([], 0, [])
        }
        return (sentFollowers, queued)
    }

    /// Nothing more will be committed.
    /// - Returns: all followers.
    mutating func abandon() -> [Follower] {
        defer { self = WriteBehind() }
        return sentFollowers + queuedFollowers
    }
}
