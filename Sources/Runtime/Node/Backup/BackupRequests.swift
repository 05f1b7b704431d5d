import FlotillaRaft
import FlotillaValues
import FlotillaWorkflows

// What the node that coordinates a backup asks the leaders of the groups; see `BackupSource`.

/// Waits until the node could capture its groups without delay.
struct PrepareCapture: RemoteRequest {
    typealias Reply = Bool
    static let name = "prepareCapture"
    var patience: Duration { .seconds(20) }
}

/// Pauses and captures the groups that the node leads.
struct CaptureGroups: RemoteRequest {
    struct Group: Codable, Hashable, Sendable {
        var group: GroupID
        var incarnation: UInt64
    }

    /// A summary of the captured management state.
    struct Fleet: Codable, Sendable {
        var nodeCount: Int
        var featureLevel: UInt32
        /// Those that can hold runs.
        var required: [Group]
        var sealed: [Group]
    }

    struct Reply: Codable, Sendable {
        var groups: [Group] = []
        var runCounts: [Int] = []
        var fleet: Fleet?
    }

    static let name = "captureGroups"
    var patience: Duration { BackupSource.pauseLimit }
    var capture: UInt64
}

/// Ends the pause, and says whether the groups were unchanged until now. Only these groups are kept.
/// It fails unless the node has captured all of them.
struct ConfirmCapture: RemoteRequest {
    typealias Reply = Bool
    static let name = "confirmCapture"
    var patience: Duration { BackupSource.pauseLimit }
    var capture: UInt64
    var groups: [GroupID]
}

/// Reads the next records of one kind; none after the last. A read of `end` fails if some history was missing.
struct ReadCapture: RemoteRequest {
    typealias Reply = [BackupRecord]
    static let name = "readCapture"
    var patience: Duration { .seconds(20) }
    var capture: UInt64
    var kind: BackupRecord.Kind
    /// Counts the reads of this node, from 0. The latest one can be repeated.
    var number: Int
}

/// Keeps a capture from expiring, or releases it.
struct KeepCapture: RemoteRequest {
    typealias Reply = Bool
    static let name = "keepCapture"
    var patience: Duration { .seconds(1) }
    var capture: UInt64
    var isWanted: Bool
}

/// Forwards a client's request to the node that coordinates the backup.
struct ReadBackup: RemoteRequest {
    struct Reply: Codable, Sendable {
        @Base64 var bytes: [UInt8]
    }

    static let name = "readBackup"
    var patience: Duration { .seconds(30) }
    var backup: UInt64
    /// Nil ends the backup.
    var part: Int?
}
