import FlotillaIO
package import FlotillaValues

/// A worker's right to execute a run. It outlives the run's owner, so that the next one continues with that execution.
///
/// A lease expires when an owner removes it. From `FeatureLevel.release4` on.
package struct WorkerLease: Hashable, Sendable {
    /// Random, and new for each execution.
    package var id: UInt64
    package var workerID: String
    package var queue: String
    /// The run got its build with this lease.
    var hasPinned = false

    package init(id: UInt64, workerID: String, queue: String) {
        (self.id, self.workerID, self.queue) = (id, workerID, queue)
    }

    func write(to writer: inout ProtobufWriter) {
        writer.fixed64(1, id)
        writer.string(2, workerID)
        writer.string(3, queue)
        writer.bool(4, hasPinned)
    }

    init(from outer: inout ProtobufReader) throws(WireError) {
        self.init(id: 0, workerID: "", queue: "")
        var reader = try outer.message()
        while let field = try reader.next() {
            switch field {
            case 1: id = try reader.fixed64()
            case 2: workerID = try reader.string()
            case 3: queue = try reader.string()
            case 4: hasPinned = try reader.bool()
            default: throw reader.unknownField(in: "a lease")
            }
        }
    }
}

extension Run {
    /// The fields that only runs on workers and moved runs have, behind one pointer.
    struct Dispatch: Hashable, Sendable {
        var worker: String?
        var lease: WorkerLease?
        var build: String?
        var isOutdated = false

        var unlessEmpty: Dispatch? { self == Dispatch() ? nil : self }
    }

    /// The name of the worker that executes the run.
    package var worker: String? {
        get { dispatch?.worker }
        set { changeDispatch { $0.worker = newValue } }
    }

    package var lease: WorkerLease? {
        get { dispatch?.lease }
        set { changeDispatch { $0.lease = newValue } }
    }

    /// The build that the run is pinned to.
    package var build: String? {
        get { dispatch?.build }
        set { changeDispatch { $0.build = newValue } }
    }

    /// An object that takes a newer version leaves its build, which lacks that version.
    package mutating func upgrade(to newest: WorkflowType) {
        if newest.version != type.version, build != nil { build = nil }
        type = newest
    }

    func isPinned(to name: String) -> Bool { build?.utf8.elementsEqual(name.utf8) == true }

    /// The run was moved, and an execution may still have its former code. That one only finishes its running steps.
    package var hasOutdatedExecution: Bool {
        get { dispatch?.isOutdated == true }
        set { changeDispatch { $0.isOutdated = newValue } }
    }

    private mutating func changeDispatch(_ change: (inout Dispatch) -> Void) {
        var next = dispatch ?? Dispatch()
        change(&next)
        dispatch = next.unlessEmpty
    }

    /// A run that its worker has not begun is unpinned, because that worker may have been the last of its build.
    mutating func endLease() {
        let hasBegun =
            attempts.count + timers.count + checkpoints.count + progress.count > 0
            || steps.count > (lease?.hasPinned == true ? transcriptRecords.count : 0)
            || messages?.asks.count ?? 0 > 0 || hasUndeliveredMessages
        let isPinned = lease?.hasPinned != true || hasBegun || hasOutdatedExecution || status.isFinished
        dispatch = Dispatch(build: isPinned ? build : nil).unlessEmpty
    }

    /// Call this after a transition. A worker without a lease loses the run with the epoch.
    mutating func checkLease(sinceEpoch old: UInt64) {
        guard dispatch != nil else { return }
        let isKept =
            lease == nil
            ? (status == .running || hasOutdatedExecution && pausedOwner != nil) && epoch == old
            : status == .running && !isDormant && !isQueued || status == .parked || pausedOwner != nil
        if !isKept { endLease() }
    }
}
